-- Page views of a blog, modeled on the schema and statements of WordPress without an object cache. They were written
-- for this benchmark, not recorded. One event is one page view.

local client = require("client")
local random, letters, run, run_for = sysbench.rand.uniform, client.letters, client.run, client.run_for
local POSTS, TERMS, USERS, OPTIONS, COMMENTS_PER_POST = 2000, 100, 20, 300, 5

local SCHEMA = ([[
CREATE TABLE options (option_id #, option_name VARCHAR(191) NOT NULL UNIQUE, option_value LONGTEXT NOT NULL,
  autoload VARCHAR(20) NOT NULL, KEY (autoload));
CREATE TABLE users (ID #, user_login VARCHAR(60) NOT NULL, display_name VARCHAR(250) NOT NULL, KEY (user_login));
CREATE TABLE posts (ID #, post_author @, post_date DATETIME NOT NULL, post_content LONGTEXT NOT NULL,
  post_title TEXT NOT NULL, post_status VARCHAR(20) NOT NULL, post_name VARCHAR(200) NOT NULL, post_parent @,
  post_type VARCHAR(20) NOT NULL, comment_count BIGINT NOT NULL, KEY (post_name(191)),
  KEY (post_type, post_status, post_date, ID), KEY (post_parent), KEY (post_author));
CREATE TABLE postmeta (meta_id #, post_id @, meta_key VARCHAR(255), meta_value LONGTEXT, KEY (post_id),
  KEY (meta_key(191)));
CREATE TABLE terms (term_id #, name VARCHAR(200) NOT NULL, slug VARCHAR(200) NOT NULL, KEY (slug(191)),
  KEY (name(191)));
CREATE TABLE term_taxonomy (term_taxonomy_id #, term_id @, taxonomy VARCHAR(32) NOT NULL, description LONGTEXT NOT NULL,
  UNIQUE (term_id, taxonomy), KEY (taxonomy));
CREATE TABLE term_relationships (object_id @, term_taxonomy_id @, PRIMARY KEY (object_id, term_taxonomy_id),
  KEY (term_taxonomy_id));
CREATE TABLE comments (comment_ID #, comment_post_ID @, comment_author TINYTEXT NOT NULL,
  comment_date DATETIME NOT NULL, comment_content TEXT NOT NULL, comment_approved VARCHAR(20) NOT NULL,
  KEY (comment_post_ID), KEY (comment_approved, comment_date), KEY (comment_date));
]]):gsub("#", "@ AUTO_INCREMENT PRIMARY KEY"):gsub("@", "BIGINT UNSIGNED NOT NULL")

local function date(number) return os.date("!%Y-%m-%d %H:%M:%S", 1500000000 + number * 20000) end

function prepare()
  client.create(SCHEMA, function()
    client.load("options", OPTIONS, function(n)
      return n, "option_" .. n, letters(1, 200), n <= OPTIONS / 2 and "yes" or "no"
    end)
    client.load("users", USERS, function(n) return n, "user" .. n, letters(8, 20) end)
    client.load("posts", POSTS, function(n)
      return n, random(1, USERS), date(n), letters(500, 4000), letters(20, 60), n % 20 == 0 and "draft" or "publish",
        "post-" .. n, 0, "post", COMMENTS_PER_POST
    end)
    client.load("postmeta", 4 * POSTS, function(n) return n, math.ceil(n / 4), "key_" .. n % 4, letters(1, 60) end)
    client.load("terms", TERMS, function(n) return n, letters(5, 15), "term-" .. n end)
    client.load("term_taxonomy", TERMS, function(n) return n, n, n <= 10 and "category" or "post_tag", "" end)
    client.load("term_relationships", 2 * POSTS, function(n)
      return math.ceil(n / 2), n % 2 == 0 and random(1, 10) or random(11, TERMS)
    end)
    client.load("comments", COMMENTS_PER_POST * POSTS, function(n)
      return n, n % POSTS + 1, letters(5, 20), date(n), letters(20, 400), "1"
    end)
  end)
end

client.define_check {
  "SELECT COUNT(*) FROM posts WHERE comment_count <> (SELECT COUNT(*) FROM comments WHERE comment_post_ID = ID)",
}

local function load_details(posts)
  local terms = run_for([[SELECT DISTINCT t.term_id, tr.object_id FROM terms AS t
    INNER JOIN term_taxonomy AS tt ON t.term_id = tt.term_id
    INNER JOIN term_relationships AS tr ON tr.term_taxonomy_id = tt.term_taxonomy_id
    WHERE tt.taxonomy IN ('category', 'post_tag') AND tr.object_id IN (...) ORDER BY t.name ASC]], posts, 1)
  run_for([[SELECT t.*, tt.* FROM terms AS t INNER JOIN term_taxonomy AS tt ON t.term_id = tt.term_id
    WHERE t.term_id IN (...)]], terms, 1)
  run_for("SELECT post_id, meta_key, meta_value FROM postmeta WHERE post_id IN (...) ORDER BY meta_id ASC", posts, 1)
  run_for("SELECT * FROM users WHERE ID IN (...)", posts, 2)
end

local function list(ids)
  run("SELECT FOUND_ROWS()")
  load_details(run_for("SELECT posts.* FROM posts WHERE ID IN (...)", ids, 1))
end

local function home()
  list(run([[SELECT SQL_CALC_FOUND_ROWS posts.ID FROM posts WHERE 1=1 AND ((posts.post_type = 'post'
    AND (posts.post_status = 'publish'))) ORDER BY posts.post_date DESC LIMIT ?, 10]], 10 * random(0, 4)))
end

local function archive()
  local term = client.row([[SELECT t.term_id FROM terms AS t INNER JOIN term_taxonomy AS tt ON t.term_id = tt.term_id
    WHERE tt.taxonomy IN ('category', 'post_tag') AND t.slug IN (?) LIMIT 1]], "term-" .. random(1, TERMS))
  list(run([[SELECT SQL_CALC_FOUND_ROWS posts.ID FROM posts
    LEFT JOIN term_relationships tr ON (posts.ID = tr.object_id) WHERE 1=1 AND (tr.term_taxonomy_id IN (?))
    AND ((posts.post_type = 'post' AND (posts.post_status = 'publish')))
    GROUP BY posts.ID ORDER BY posts.post_date DESC LIMIT 0, 10]], tonumber(term)))
end

local function single(id)
  load_details(run([[SELECT posts.* FROM posts WHERE 1=1 AND posts.post_name = ? AND posts.post_type = 'post'
    ORDER BY posts.post_date DESC]], "post-" .. id))
  local comments = run([[SELECT comment_ID FROM comments WHERE (comment_approved = '1') AND comment_post_ID = ?
    ORDER BY comment_date ASC, comment_ID ASC]], id)
  run_for("SELECT comments.* FROM comments WHERE comment_ID IN (...)", comments, 1)
  for operator, order in pairs { ["<"] = "DESC", [">"] = "ASC" } do
    local adjacent = client.row(([[SELECT p.ID FROM posts AS p WHERE p.post_date %s ? AND p.post_type = 'post'
      AND p.post_status = 'publish' ORDER BY p.post_date %s LIMIT 1]]):format(operator, order), date(id))
    if adjacent then run("SELECT * FROM posts WHERE ID = ? LIMIT 1", tonumber(adjacent)) end
  end
end

local function comment(id)
  run("INSERT INTO comments VALUES (NULL, ?, ?, NOW(), ?, '1')", id, letters(5, 20), letters(20, 400))
  run("UPDATE posts SET comment_count = comment_count + 1 WHERE ID = ?", id)
end

function event()
  run("SELECT option_name, option_value FROM options WHERE autoload IN ('yes', 'on', 'auto')")
  for _ = 1, 5 do
    -- A third of these do not exist.
    run("SELECT option_value FROM options WHERE option_name = ? LIMIT 1", "option_" .. OPTIONS + random(0, 29) - 19)
  end
  local choice = random(1, 100)
  local page = choice <= 20 and home or choice <= 40 and archive or choice <= 98 and single or comment
  page(random(1, POSTS))
end
