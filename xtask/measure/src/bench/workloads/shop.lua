-- Page views of a shop, modeled on the statements that Django's ORM generates. They were written for this benchmark,
-- not recorded. One event is one page view.

local client = require("client")
local random, letters, run, run_for = sysbench.rand.uniform, client.letters, client.run, client.run_for
local USERS, CATEGORIES, PRODUCTS, STOCK = 2000, 100, 5000, 1000000

local SCHEMA = ([[
CREATE TABLE account (#, username VARCHAR(150) NOT NULL UNIQUE, email VARCHAR(254) NOT NULL, is_active BOOL NOT NULL,
  date_joined DATETIME(6) NOT NULL);
CREATE TABLE visit (session_key VARCHAR(40) PRIMARY KEY, session_data LONGTEXT NOT NULL,
  expire_date DATETIME(6) NOT NULL, KEY (expire_date));
CREATE TABLE category (#, slug VARCHAR(50) NOT NULL UNIQUE, name VARCHAR(100) NOT NULL);
CREATE TABLE product (#, category_id BIGINT NOT NULL, name VARCHAR(200) NOT NULL, description LONGTEXT NOT NULL,
  price DECIMAL(10,2) NOT NULL, stock INT NOT NULL, is_listed BOOL NOT NULL, KEY (name),
  FOREIGN KEY (category_id) REFERENCES category (id));
CREATE TABLE review (#, product_id BIGINT NOT NULL, account_id BIGINT NOT NULL, rating SMALLINT NOT NULL,
  body LONGTEXT NOT NULL, FOREIGN KEY (product_id) REFERENCES product (id),
  FOREIGN KEY (account_id) REFERENCES account (id));
CREATE TABLE purchase (#, product_id BIGINT NOT NULL, account_id BIGINT NOT NULL, created DATETIME(6) NOT NULL,
  FOREIGN KEY (product_id) REFERENCES product (id), FOREIGN KEY (account_id) REFERENCES account (id));
]]):gsub("#", "id BIGINT AUTO_INCREMENT PRIMARY KEY")

local function columns(name, list) return (list:gsub("[%w_]+", "`" .. name .. "`.`%0`")) end

local ACCOUNT = columns("account", "id, username, email, is_active, date_joined")
local CATEGORY = columns("category", "id, slug, name")
local PRODUCT = columns("product", "id, category_id, name, description, price, stock, is_listed")
local REVIEW = columns("review", "id, product_id, account_id, rating, body")

local function session_key(user) return ("%032d"):format(user * 7919) end

local function time(year) return ("%d-03-01 12:00:%02d.%06d"):format(year, random(0, 59), random(0, 999999)) end

function prepare()
  client.create(SCHEMA, function()
    client.load("account", USERS, function(n) return n, "user" .. n, letters(8) .. "@example.org", 1, time(2020) end)
    client.load("visit", USERS, function(n) return session_key(n), letters(200, 300), time(2030) end)
    client.load("category", CATEGORIES, function(n) return n, "category-" .. n, letters(8, 20) end)
    client.load("product", PRODUCTS, function(n)
      return n, random(1, CATEGORIES), letters(10, 40), letters(100, 800), client.decimal(random(100, 99999) / 100),
        STOCK - 1, n % 10 == 0 and 0 or 1
    end)
    client.load("review", 4 * PRODUCTS, function(n)
      return n, random(1, PRODUCTS), random(1, USERS), random(1, 5), letters(20, 300)
    end)
    client.load("purchase", PRODUCTS, function(n) return n, n, random(1, USERS), time(2021) end)
  end)
end

client.define_check {
  "SELECT COUNT(*) FROM product p WHERE stock + (SELECT COUNT(*) FROM purchase WHERE product_id = p.id) <> " .. STOCK,
}

local function listing()
  local category = tonumber((client.row("SELECT " .. CATEGORY .. " FROM category WHERE category.slug = ? LIMIT 21",
    "category-" .. random(1, CATEGORIES))))
  local listed = " FROM product WHERE (product.category_id = ? AND product.is_listed = 1)"
  run("SELECT COUNT(*) AS `__count`" .. listed, category)
  local products = run("SELECT " .. PRODUCT .. listed .. " ORDER BY product.price ASC LIMIT 12 OFFSET ?",
    category, 12 * random(0, 2))
  run_for([[SELECT review.product_id, AVG(review.rating) AS average, COUNT(review.id) AS reviews FROM review
    WHERE review.product_id IN (...) GROUP BY review.product_id ORDER BY NULL]], products, 1)
end

local function detail(user, product)
  run("SELECT " .. PRODUCT .. ", " .. CATEGORY .. [[ FROM product
    INNER JOIN category ON (product.category_id = category.id) WHERE product.id = ? LIMIT 21]], product)
  run("SELECT " .. REVIEW .. ", " .. ACCOUNT .. [[ FROM review INNER JOIN account ON (review.account_id = account.id)
    WHERE review.product_id = ? ORDER BY review.id DESC LIMIT 10]], product)
  run("SELECT 1 AS a FROM purchase WHERE (purchase.account_id = ? AND purchase.product_id = ?) LIMIT 1", user, product)
end

local function search()
  run("SELECT " .. PRODUCT .. " FROM product WHERE product.name LIKE ? ORDER BY product.name ASC LIMIT 10",
    letters(2) .. "%")
end

local function purchases(user)
  local own = run([[SELECT purchase.id, purchase.product_id, purchase.created FROM purchase
    WHERE purchase.account_id = ? ORDER BY purchase.created DESC LIMIT 20]], user)
  run_for("SELECT " .. PRODUCT .. " FROM product WHERE product.id IN (...)", own, 2)
end

local function buy(user, product)
  client.transaction(function()
    run("SELECT " .. PRODUCT .. " FROM product WHERE product.id = ? LIMIT 21 FOR UPDATE", product)
    run("UPDATE product SET stock = (product.stock - 1) WHERE product.id = ?", product)
    run("INSERT INTO purchase (product_id, account_id, created) VALUES (?, ?, ?)", product, user, time(2025))
    run("UPDATE visit SET session_data = ?, expire_date = ? WHERE visit.session_key = ?",
      letters(200, 300), time(2030), session_key(user))
  end)
end

function event()
  local user, choice = random(1, USERS), random(1, 100)
  run([[SELECT visit.session_key, visit.session_data, visit.expire_date FROM visit
    WHERE (visit.expire_date > ? AND visit.session_key = ?) LIMIT 21]], time(2025), session_key(user))
  run("SELECT " .. ACCOUNT .. " FROM account WHERE account.id = ? LIMIT 21", user)
  local page = choice <= 30 and listing or choice <= 75 and detail or choice <= 85 and search
    or choice <= 95 and purchases or buy
  page(user, random(1, PRODUCTS))
end
