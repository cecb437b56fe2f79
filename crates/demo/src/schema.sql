CREATE DATABASE shop;
USE shop;
CREATE TABLE customers (
  id INT PRIMARY KEY AUTO_INCREMENT,
  email VARCHAR(80) NOT NULL,
  country CHAR(2) NOT NULL,
  points INT NOT NULL DEFAULT 0,
  joined_on DATE NOT NULL,
  UNIQUE KEY by_email (email),
  KEY by_joined_on (joined_on)
);
CREATE TABLE products (
  id INT PRIMARY KEY,
  name VARCHAR(80) NOT NULL,
  category VARCHAR(20) NOT NULL,
  price DECIMAL(8, 2) NOT NULL,
  stock INT NOT NULL,
  KEY by_category (category, price)
);
-- The index on customer_id is missing on purpose.
CREATE TABLE orders (
  id BIGINT PRIMARY KEY AUTO_INCREMENT,
  customer_id INT NOT NULL,
  status ENUM('new', 'shipped', 'returned') NOT NULL,
  total DECIMAL(10, 2) NOT NULL,
  placed_at DATETIME NOT NULL
);
CREATE TABLE order_items (
  order_id BIGINT NOT NULL,
  product_id INT NOT NULL,
  quantity INT NOT NULL,
  PRIMARY KEY (order_id, product_id)
);
