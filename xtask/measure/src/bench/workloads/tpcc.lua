-- The five transactions of TPC-C in the standard mix, without keying and think times. One event is one transaction.

local client, data = require("client"), require("tpcc_data")
local random, run, row, decimal = sysbench.rand.uniform, client.run, client.row, client.decimal

local function other_warehouse(w)
  local count = sysbench.opt.warehouses
  return count == 1 and w or (w + random(0, count - 2)) % count + 1
end

local function customer_number() return data.skewed(1023, 1, data.CUSTOMERS, 259) end

local function find_customer(w, d)
  if random(1, 100) > 60 then return customer_number() end
  local found = run("SELECT c_id FROM customer WHERE c_w_id = ? AND c_d_id = ? AND c_last = ? ORDER BY c_first",
    w, d, data.last_name(data.skewed(255, 0, math.min(data.CUSTOMERS, 1000) - 1, 223)))
  return tonumber(found[math.ceil(#found / 2)][1])
end

local function new_order(w, d)
  local c, lines, all_local = customer_number(), {}, 1
  for number = 1, random(5, 15) do
    local supplier = random(1, 100) == 1 and other_warehouse(w) or w
    lines[number] = { data.skewed(8191, 1, data.ITEMS, 7911), supplier, random(1, 10) }
    if supplier ~= w then all_local = 0 end
  end
  -- A common order of locks avoids most deadlocks.
  table.sort(lines, function(one, other) return one[1] < other[1] end)
  if random(1, 100) == 1 then lines[#lines][1] = data.ITEMS + 1 end
  run([[SELECT c_discount, c_last, c_credit, w_tax FROM customer, warehouse
    WHERE w_id = ? AND c_w_id = w_id AND c_d_id = ? AND c_id = ?]], w, d, c)
  local o = tonumber((row("SELECT d_next_o_id, d_tax FROM district WHERE d_w_id = ? AND d_id = ? FOR UPDATE", w, d)))
  run("UPDATE district SET d_next_o_id = ? WHERE d_w_id = ? AND d_id = ?", o + 1, w, d)
  run("INSERT INTO orders VALUES (?, ?, ?, ?, NOW(), NULL, ?, ?)", w, d, o, c, #lines, all_local)
  run("INSERT INTO new_order VALUES (?, ?, ?)", w, d, o)
  local read_stock = ("SELECT s_quantity, s_dist_%02d, s_data FROM stock WHERE s_w_id = ? AND s_i_id = ? FOR UPDATE")
    :format(d)
  for number, line in ipairs(lines) do
    local item, supplier, quantity = unpack(line)
    local price = row("SELECT i_price, i_name, i_data FROM item WHERE i_id = ?", item)
    if not price then return false end
    local stocked, info = row(read_stock, supplier, item)
    local left = stocked - quantity
    run([[UPDATE stock SET s_quantity = ?, s_ytd = s_ytd + ?, s_order_cnt = s_order_cnt + 1,
      s_remote_cnt = s_remote_cnt + ? WHERE s_w_id = ? AND s_i_id = ?]],
      left >= 10 and left or left + 91, quantity, supplier == w and 0 or 1, supplier, item)
    run("INSERT INTO order_line VALUES (?, ?, ?, ?, ?, ?, NULL, ?, ?, ?)",
      w, d, o, number, item, supplier, quantity, decimal(quantity * price), info)
  end
end

local function payment(w, d)
  local amount, c_w, c_d = decimal(random(100, 500000) / 100), w, d
  if random(1, 100) > 85 then c_w, c_d = other_warehouse(w), random(1, data.DISTRICTS) end
  run("UPDATE warehouse SET w_ytd = w_ytd + ? WHERE w_id = ?", amount, w)
  local w_name = row("SELECT w_name, w_street_1, w_street_2, w_city, w_state, w_zip FROM warehouse WHERE w_id = ?", w)
  run("UPDATE district SET d_ytd = d_ytd + ? WHERE d_w_id = ? AND d_id = ?", amount, w, d)
  local d_name = row([[SELECT d_name, d_street_1, d_street_2, d_city, d_state, d_zip FROM district
    WHERE d_w_id = ? AND d_id = ?]], w, d)
  local c = find_customer(c_w, c_d)
  local credit = row([[SELECT c_credit, c_first, c_middle, c_last, c_street_1, c_street_2, c_city, c_state, c_zip,
    c_phone, c_since, c_credit_lim, c_discount, c_balance FROM customer
    WHERE c_w_id = ? AND c_d_id = ? AND c_id = ? FOR UPDATE]], c_w, c_d, c)
  local pay = [[c_balance = c_balance - ?, c_ytd_payment = c_ytd_payment + ?, c_payment_cnt = c_payment_cnt + 1
    WHERE c_w_id = ? AND c_d_id = ? AND c_id = ?]]
  if credit == "BC" then
    local old = row("SELECT c_data FROM customer WHERE c_w_id = ? AND c_d_id = ? AND c_id = ? FOR UPDATE", c_w, c_d, c)
    local new = table.concat({ c, c_d, c_w, d, w, amount[1], old }, " "):sub(1, 500)
    run("UPDATE customer SET c_data = ?, " .. pay, new, amount, amount, c_w, c_d, c)
  else
    run("UPDATE customer SET " .. pay, amount, amount, c_w, c_d, c)
  end
  run("INSERT INTO history VALUES (?, ?, ?, ?, ?, NOW(), ?, ?)", c_w, c_d, c, w, d, amount, w_name .. "    " .. d_name)
end

local function order_status(w, d)
  local c = find_customer(w, d)
  run("SELECT c_balance, c_first, c_middle, c_last FROM customer WHERE c_w_id = ? AND c_d_id = ? AND c_id = ?", w, d, c)
  local o = row([[SELECT o_id, o_carrier_id, o_entry_d FROM orders
    WHERE o_w_id = ? AND o_d_id = ? AND o_c_id = ? ORDER BY o_id DESC LIMIT 1]], w, d, c)
  run([[SELECT ol_i_id, ol_supply_w_id, ol_quantity, ol_amount, ol_delivery_d FROM order_line
    WHERE ol_w_id = ? AND ol_d_id = ? AND ol_o_id = ?]], w, d, tonumber(o))
end

local function deliver_order(w, d, o, carrier)
  run("DELETE FROM new_order WHERE no_w_id = ? AND no_d_id = ? AND no_o_id = ?", w, d, o)
  run("UPDATE orders SET o_carrier_id = ? WHERE o_w_id = ? AND o_d_id = ? AND o_id = ?", carrier, w, d, o)
  local c = row("SELECT o_c_id FROM orders WHERE o_w_id = ? AND o_d_id = ? AND o_id = ?", w, d, o)
  run("UPDATE order_line SET ol_delivery_d = NOW() WHERE ol_w_id = ? AND ol_d_id = ? AND ol_o_id = ?", w, d, o)
  local total = row("SELECT SUM(ol_amount) FROM order_line WHERE ol_w_id = ? AND ol_d_id = ? AND ol_o_id = ?", w, d, o)
  run([[UPDATE customer SET c_balance = c_balance + ?, c_delivery_cnt = c_delivery_cnt + 1
    WHERE c_w_id = ? AND c_d_id = ? AND c_id = ?]], decimal(total), w, d, tonumber(c))
end

local function delivery(w)
  local carrier = random(1, 10)
  for d = 1, data.DISTRICTS do
    local o = row([[SELECT no_o_id FROM new_order WHERE no_w_id = ? AND no_d_id = ?
      ORDER BY no_o_id LIMIT 1 FOR UPDATE]], w, d)
    if o then deliver_order(w, d, tonumber(o), carrier) end
  end
end

local function stock_level(w, d)
  local o = tonumber((row("SELECT d_next_o_id FROM district WHERE d_w_id = ? AND d_id = ?", w, d)))
  run([[SELECT COUNT(DISTINCT s_i_id) FROM order_line, stock WHERE ol_w_id = ? AND ol_d_id = ? AND ol_o_id < ?
    AND ol_o_id >= ? AND s_w_id = ? AND s_i_id = ol_i_id AND s_quantity < ?]], w, d, o, o - 20, w, random(10, 20))
end

function event()
  local choice, w, d = random(1, 100), random(1, sysbench.opt.warehouses), random(1, data.DISTRICTS)
  local body = choice <= 45 and new_order or choice <= 88 and payment or choice <= 92 and order_status
    or choice <= 96 and delivery or stock_level
  client.transaction(function() return body(w, d) end)
end
