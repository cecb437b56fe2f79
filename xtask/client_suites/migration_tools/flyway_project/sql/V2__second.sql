ALTER TABLE author ADD slug VARCHAR(20);
CREATE TABLE book (id INT PRIMARY KEY AUTO_INCREMENT, title VARCHAR(20), author_id INT);
ALTER TABLE book ADD FOREIGN KEY (author_id) REFERENCES author (id);
UPDATE author SET slug = LOWER(name);
INSERT INTO book (title, author_id) SELECT 'Untitled', id FROM author;
ALTER TABLE author MODIFY slug VARCHAR(20) NOT NULL;
CREATE UNIQUE INDEX by_slug ON author (slug);
