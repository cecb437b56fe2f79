-- The tables, initial population and consistency conditions of TPC-C.

local client = require("client")
local random, letters, decimal = sysbench.rand.uniform, client.letters, client.decimal
local SIZES = { ITEMS = 100000, CUSTOMERS = 3000, DELIVERED = 2100 }
-- The options are not yet known when this file is loaded.
local data = setmetatable({ DISTRICTS = 10 }, {
  __index = function(_, name) return SIZES[name] / sysbench.opt.shrink end,
})

local function address_columns(prefix)
  return (("#_street_1 VARCHAR(20), #_street_2 VARCHAR(20), #_city VARCHAR(20), #_state CHAR(2), #_zip CHAR(9)")
    :gsub("#", prefix))
end

local SCHEMA = ([[
CREATE TABLE warehouse (w_id INT PRIMARY KEY, w_name VARCHAR(10), w_tax DECIMAL(4,4), w_ytd DECIMAL(12,2), %s);
CREATE TABLE district (d_w_id INT, d_id INT, d_name VARCHAR(10), d_tax DECIMAL(4,4), d_ytd DECIMAL(12,2),
  d_next_o_id INT, %s, PRIMARY KEY (d_w_id, d_id));
CREATE TABLE customer (c_w_id INT, c_d_id INT, c_id INT, c_first VARCHAR(16), c_middle CHAR(2), c_last VARCHAR(16),
  c_phone CHAR(16), c_since DATETIME, c_credit CHAR(2), c_credit_lim DECIMAL(12,2), c_discount DECIMAL(4,4),
  c_balance DECIMAL(12,2), c_ytd_payment DECIMAL(12,2), c_payment_cnt INT, c_delivery_cnt INT, c_data VARCHAR(500), %s,
  PRIMARY KEY (c_w_id, c_d_id, c_id), KEY (c_w_id, c_d_id, c_last, c_first));
CREATE TABLE history (h_c_w_id INT, h_c_d_id INT, h_c_id INT, h_w_id INT, h_d_id INT, h_date DATETIME,
  h_amount DECIMAL(6,2), h_data VARCHAR(24));
CREATE TABLE orders (o_w_id INT, o_d_id INT, o_id INT, o_c_id INT, o_entry_d DATETIME, o_carrier_id INT, o_ol_cnt INT,
  o_all_local INT, PRIMARY KEY (o_w_id, o_d_id, o_id), KEY (o_w_id, o_d_id, o_c_id, o_id));
CREATE TABLE new_order (no_w_id INT, no_d_id INT, no_o_id INT, PRIMARY KEY (no_w_id, no_d_id, no_o_id));
CREATE TABLE order_line (ol_w_id INT, ol_d_id INT, ol_o_id INT, ol_number INT, ol_i_id INT, ol_supply_w_id INT,
  ol_delivery_d DATETIME, ol_quantity INT, ol_amount DECIMAL(6,2), ol_dist_info CHAR(24),
  PRIMARY KEY (ol_w_id, ol_d_id, ol_o_id, ol_number));
CREATE TABLE item (i_id INT PRIMARY KEY, i_im_id INT, i_name VARCHAR(24), i_price DECIMAL(5,2), i_data VARCHAR(50));
CREATE TABLE stock (s_w_id INT, s_i_id INT, s_quantity INT, s_ytd INT, s_order_cnt INT, s_remote_cnt INT,
  s_data VARCHAR(50), s_dist_01 CHAR(24), s_dist_02 CHAR(24), s_dist_03 CHAR(24), s_dist_04 CHAR(24),
  s_dist_05 CHAR(24), s_dist_06 CHAR(24), s_dist_07 CHAR(24), s_dist_08 CHAR(24), s_dist_09 CHAR(24),
  s_dist_10 CHAR(24), PRIMARY KEY (s_w_id, s_i_id));
]]):format(address_columns("w"), address_columns("d"), address_columns("c"))

local SYLLABLES = { [0] = "BAR", "OUGHT", "ABLE", "PRI", "PRES", "ESE", "ANTI", "CALLY", "ATION", "EING" }

function data.last_name(number)
  return SYLLABLES[math.floor(number / 100)] .. SYLLABLES[math.floor(number / 10) % 10] .. SYLLABLES[number % 10]
end

-- The specification's NURand.
function data.skewed(mask, least, most, constant)
  return (bit.bor(random(0, mask), random(least, most)) + constant) % (most - least + 1) + least
end

local function address()
  return letters(10, 20), letters(10, 20), letters(10, 20), letters(2), sysbench.rand.string("####11111")
end

local function rate(most) return decimal(random(0, most) / 10000, 4) end

local function brand()
  return random(1, 10) == 1 and letters(9, 21) .. "ORIGINAL" .. letters(9, 21) or letters(26, 50)
end

local function load_district(w, d)
  local DELIVERED = data.DELIVERED
  client.load("customer", data.CUSTOMERS, function(c)
    local last = data.last_name(c <= 1000 and c - 1 or data.skewed(255, 0, 999, 157))
    return w, d, c, letters(8, 16), "OE", last, sysbench.rand.string(("#"):rep(16)), client.NOW,
      random(1, 10) == 1 and "BC" or "GC", 50000, rate(5000), -10, 10, 1, 0, letters(300, 500), address()
  end)
  client.load("history", data.CUSTOMERS, function(c) return w, d, c, w, d, client.NOW, 10, letters(12, 24) end)
  local customers, lines = {}, {}
  for c = 1, data.CUSTOMERS do table.insert(customers, random(1, c), c) end
  client.load("orders", data.CUSTOMERS, function(o)
    local count = random(5, 15)
    for number = 1, count do lines[#lines + 1] = { o, number } end
    return w, d, o, customers[o], client.NOW, o <= DELIVERED and random(1, 10) or client.NULL, count, 1
  end)
  client.load("new_order", data.CUSTOMERS - DELIVERED, function(number) return w, d, DELIVERED + number end)
  client.load("order_line", #lines, function(at)
    local o, number = unpack(lines[at])
    return w, d, o, number, random(1, data.ITEMS), w, o <= DELIVERED and client.NOW or client.NULL, 5,
      o <= DELIVERED and 0 or decimal(random(1, 999999) / 100), letters(24)
  end)
end

local function load_warehouse(w)
  client.load("warehouse", 1, function() return w, letters(6, 10), rate(2000), 100 * data.CUSTOMERS, address() end)
  client.load("district", data.DISTRICTS, function(d)
    return w, d, letters(6, 10), rate(2000), 10 * data.CUSTOMERS, data.CUSTOMERS + 1, address()
  end)
  client.load("stock", data.ITEMS, function(i)
    local districts = {}
    for d = 1, data.DISTRICTS do districts[d] = letters(24) end
    return w, i, random(10, 100), 0, 0, 0, brand(), unpack(districts)
  end)
  for d = 1, data.DISTRICTS do load_district(w, d) end
end

function prepare()
  client.create(SCHEMA, function()
    client.load("item", data.ITEMS, function(i)
      return i, random(1, 10000), letters(14, 24), decimal(random(100, 10000) / 100), brand()
    end)
    for w = 1, sysbench.opt.warehouses do load_warehouse(w) end
  end)
end

-- Counts the groups in which the amounts `x` of several queries do not cancel out.
local function unbalanced(keys, ...)
  return ("SELECT COUNT(*) FROM (SELECT 1 FROM (%s) parts GROUP BY %s HAVING SUM(x) <> 0) wrong")
    :format(table.concat({ ... }, " UNION ALL "), keys)
end

local ORDER_LINES = "orders JOIN order_line ON ol_w_id = o_w_id AND ol_d_id = o_d_id AND ol_o_id = o_id"
local CHARGES = "SELECT o_w_id w, o_d_id d, o_c_id c, -ol_amount x FROM " .. ORDER_LINES ..
  " WHERE ol_delivery_d IS NOT NULL AND ol_amount <> 0"

client.define_check {
  unbalanced("w", "SELECT w_id w, w_ytd x FROM warehouse", "SELECT d_w_id, -d_ytd FROM district"),
  [[SELECT COUNT(*) FROM district
    WHERE NOT d_next_o_id - 1 <=> (SELECT MAX(o_id) FROM orders WHERE o_w_id = d_w_id AND o_d_id = d_id)
    OR d_next_o_id - 1 <> (SELECT MAX(no_o_id) FROM new_order WHERE no_w_id = d_w_id AND no_d_id = d_id)]],
  [[SELECT COUNT(*) FROM (SELECT 1 FROM new_order GROUP BY no_w_id, no_d_id
    HAVING MAX(no_o_id) - MIN(no_o_id) + 1 <> COUNT(*)) wrong]],
  unbalanced("w, d", "SELECT o_w_id w, o_d_id d, o_ol_cnt x FROM orders",
    "SELECT ol_w_id, ol_d_id, -COUNT(*) FROM order_line GROUP BY 1, 2"),
  unbalanced("w, d, o", "SELECT o_w_id w, o_d_id d, o_id o, 1 x FROM orders WHERE o_carrier_id IS NULL",
    "SELECT no_w_id, no_d_id, no_o_id, -1 FROM new_order"),
  unbalanced("w, d, o", "SELECT o_w_id w, o_d_id d, o_id o, o_ol_cnt x FROM orders",
    "SELECT ol_w_id, ol_d_id, ol_o_id, -COUNT(*) FROM order_line GROUP BY 1, 2, 3"),
  "SELECT COUNT(*) FROM " .. ORDER_LINES .. " WHERE (ol_delivery_d IS NULL) <> (o_carrier_id IS NULL)",
  unbalanced("w", "SELECT w_id w, w_ytd x FROM warehouse", "SELECT h_w_id, -h_amount FROM history"),
  unbalanced("w, d", "SELECT d_w_id w, d_id d, d_ytd x FROM district", "SELECT h_w_id, h_d_id, -h_amount FROM history"),
  unbalanced("w, d, c", CHARGES, "SELECT c_w_id, c_d_id, c_id, c_balance FROM customer",
    "SELECT h_c_w_id, h_c_d_id, h_c_id, h_amount FROM history"),
  -- Condition 11 holds for the initial population, with 0.7 delivered orders per customer. Later ones are subtracted.
  unbalanced("w, d", "SELECT o_w_id w, o_d_id d, COUNT(*) x FROM orders GROUP BY 1, 2",
    "SELECT no_w_id, no_d_id, -1 FROM new_order", "SELECT c_w_id, c_d_id, -0.7 - c_delivery_cnt FROM customer"),
  unbalanced("w, d, c", CHARGES, "SELECT c_w_id, c_d_id, c_id, c_balance + c_ytd_payment FROM customer"),
}

return data
