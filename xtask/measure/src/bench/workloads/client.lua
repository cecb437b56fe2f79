-- A connection for workloads that run in sysbench's threads.
--
-- sysbench's own driver cannot read the rows of a prepared statement, so this calls the client library directly.

local ffi = require("ffi")
local C = ffi.C

ffi.cdef [[
typedef struct {
  unsigned long *length; char *is_null; const void *buffer; void *internal[5];
  unsigned long buffer_length, offset, length_value; unsigned int flags, pack_length; int buffer_type;
  char error_value, is_unsigned, long_data_used, is_null_value; void *extension;
} MYSQL_BIND;
void *mysql_init(void *);
void *mysql_real_connect(void *, const char *, const char *, const char *, const char *, int, const char *, long);
void mysql_close(void *);
int mysql_errno(void *);
const char *mysql_error(void *);
int mysql_real_query(void *, const char *, unsigned long);
void *mysql_store_result(void *);
int mysql_field_count(void *);
char **mysql_fetch_row(void *);
void mysql_free_result(void *);
void *mysql_stmt_init(void *);
int mysql_stmt_errno(void *);
const char *mysql_stmt_error(void *);
int mysql_stmt_prepare(void *, const char *, unsigned long);
int mysql_stmt_field_count(void *);
char mysql_stmt_bind_param(void *, MYSQL_BIND *);
char mysql_stmt_bind_result(void *, MYSQL_BIND *);
int mysql_stmt_execute(void *);
int mysql_stmt_fetch(void *);
int clock_getcpuclockid(int, int *);
int clock_gettime(int, long *);
int usleep(unsigned int);
]]

sysbench.cmdline.options = {
  hosts = { "Comma-separated addresses of servers, over which the threads are distributed", "127.0.0.1" },
  port = { "Port of the servers", 4000 },
  password = { "Password of root", "" },
  database = { "An existing database", "bench" },
  protocol = { "text or prepared", "text" },
  warehouses = { "Size of the TPC-C database", 1 },
  shrink = { "Divisor of the numbers of TPC-C items and customers: 1, 10 or 100", 1 },
  server_pid = { "Report a cost of this process for each statement; needs one thread", 0 },
  cost = { "cpu (microseconds) or wakeups", "cpu" },
}

local TYPE_LONGLONG, TYPE_DECIMAL, TYPE_STRING, NO_DATA = 8, 246, 254, 100
local VALUE_BYTES_MAX, LOAD_ROWS = 16384, 500
-- Deadlock, lock wait timeout, write conflict, and the two errors of a failed certification in Group Replication.
local RETRIED = { [1213] = true, [1205] = true, [9007] = true, [3101] = true, [1180] = true }

local client, statements, connection = {}, {}, nil
local commits, retries = 0, 0

local function fail(code, message, sql)
  error(RETRIED[code] and RETRIED or ("error %d: %s, in: %s"):format(code, ffi.string(message), sql:sub(1, 200)), 0)
end

-- Values are integers, strings that need no escaping, and results of this function.
function client.decimal(number, scale)
  return { ("%." .. (scale or 2) .. "f"):format(number) }
end

client.NULL, client.NOW = { "NULL" }, { "NOW()" }

local function literal(value)
  return type(value) == "string" and "'" .. value .. "'" or type(value) == "table" and value[1] or value
end

function client.query(sql)
  local result = C.mysql_real_query(connection, sql, #sql) == 0 and C.mysql_store_result(connection)
  if C.mysql_errno(connection) ~= 0 then fail(C.mysql_errno(connection), C.mysql_error(connection), sql) end
  local rows, width = {}, C.mysql_field_count(connection)
  while width > 0 do
    local fields, row = C.mysql_fetch_row(result), {}
    if fields == nil then break end
    for at = 1, width do row[at] = fields[at - 1] ~= nil and ffi.string(fields[at - 1]) end
    rows[#rows + 1] = row
  end
  C.mysql_free_result(result)
  return rows
end

local function send_text(statement, values)
  for at, value in ipairs(values) do values[at] = literal(value) end
  return client.query(statement.format:format(unpack(values)))
end

local function check(statement, status)
  local handle = statement.handle
  if status == 0 then return end
  -- An error among the rows of a result is recorded only in the connection.
  if C.mysql_stmt_errno(handle) == 0 then fail(C.mysql_errno(connection), C.mysql_error(connection), statement.sql) end
  fail(C.mysql_stmt_errno(handle), C.mysql_stmt_error(handle), statement.sql)
end

local function prepare(statement, count)
  statement.handle = statement.handle or C.mysql_stmt_init(connection)
  check(statement, C.mysql_stmt_prepare(statement.handle, statement.sql, #statement.sql))
  local width = C.mysql_stmt_field_count(statement.handle)
  statement.inputs, statement.integers = ffi.new("MYSQL_BIND[?]", count), ffi.new("int64_t[?]", count)
  statement.width, statement.outputs = width, ffi.new("MYSQL_BIND[?]", width)
  statement.text, statement.nulls = ffi.new("char[?]", width * VALUE_BYTES_MAX), ffi.new("char[?]", width)
  for at = 0, width - 1 do
    local output = statement.outputs[at]
    output.buffer_type, output.buffer_length = TYPE_STRING, VALUE_BYTES_MAX
    output.buffer, output.is_null = statement.text + at * VALUE_BYTES_MAX, statement.nulls + at
  end
end

local function send_prepared(statement, values)
  -- Galera can report a conflict in response to the preparation, which leaves a handle without inputs.
  if not statement.inputs then prepare(statement, #values) end
  for at, value in ipairs(values) do
    local input = statement.inputs[at - 1]
    if type(value) == "number" then
      statement.integers[at - 1] = value
      input.buffer_type, input.buffer = TYPE_LONGLONG, statement.integers + at - 1
    else
      local text = type(value) == "table" and value[1] or value
      input.buffer_type, input.buffer, input.buffer_length = text == value and TYPE_STRING or TYPE_DECIMAL, text, #text
    end
  end
  local handle, rows = statement.handle, {}
  check(statement, C.mysql_stmt_bind_param(handle, statement.inputs))
  check(statement, C.mysql_stmt_execute(handle))
  if statement.width == 0 then return rows end
  check(statement, C.mysql_stmt_bind_result(handle, statement.outputs))
  while true do
    local status, row = C.mysql_stmt_fetch(handle), {}
    if status == NO_DATA then return rows end
    check(statement, status)
    for at = 0, statement.width - 1 do
      row[at + 1] = statement.nulls[at] == 0 and ffi.string(statement.text + at * VALUE_BYTES_MAX)
    end
    rows[#rows + 1] = row
  end
end

local clock, time, threads, costs, cost_before = ffi.new("int[1]"), ffi.new("long[2]"), {}, {}, nil

function costs.cpu()
  assert(C.clock_gettime(clock[0], time) == 0, "cannot read the server's CPU time")
  return tonumber(time[0]) * 1e6 + tonumber(time[1]) / 1e3
end

-- How often the threads that existed at the start of the run have been scheduled.
function costs.wakeups()
  local total = 0
  for path, known in pairs(threads) do
    local file = io.open(path)
    if file then
      threads[path] = tonumber((file:read("*a") or ""):match("(%d+)%s*$")) or known
      file:close()
    end
    total = total + threads[path]
  end
  return total
end

local function server_cost()
  -- The kernel adds a thread's time when it stops running.
  C.usleep(50)
  return costs[sysbench.opt.cost]()
end

-- Runs a statement with a value for each `?`. Returns its rows as lists of strings, with false for NULL.
function client.run(sql, ...)
  local statement = statements[sql]
  if not statement then
    local line = sql:gsub("%s+", " ")
    statement = { sql = line, format = line:gsub("%%", "%%%%"):gsub("%?", "%%s"), count = 0, cost = 0 }
    statements[sql] = statement
  end
  -- Like drivers, it prepares only statements that have values.
  local is_prepared = sysbench.opt.protocol == "prepared" and select("#", ...) > 0
  local rows = (is_prepared and send_prepared or send_text)(statement, { ... })
  if cost_before then
    local now = server_cost()
    statement.count, statement.cost, cost_before = statement.count + 1, statement.cost + now - cost_before, now
  end
  return rows
end

-- Returns the values of the first row.
function client.row(sql, ...)
  return unpack(client.run(sql, ...)[1] or {})
end

-- Runs a statement in which `(...)` stands for the distinct integers in one column of earlier rows.
function client.run_for(sql, rows, column)
  local values, seen = {}, {}
  for _, row in ipairs(rows) do
    if not seen[row[column]] then values[#values + 1], seen[row[column]] = tonumber(row[column]), true end
  end
  if #values == 0 then return {} end
  return client.run((sql:gsub("%(%.%.%.%)", "(?" .. (",?"):rep(#values - 1) .. ")")), unpack(values))
end

-- Commits unless `body` returns false, and repeats it after a conflict.
function client.transaction(body)
  repeat
    local is_done, problem = pcall(function()
      client.run("BEGIN")
      local is_kept = body() ~= false
      client.run(is_kept and "COMMIT" or "ROLLBACK")
      if is_kept then commits = commits + 1 end
    end)
    if not is_done then
      if problem ~= RETRIED then error(problem, 0) end
      retries = retries + 1
      client.run("ROLLBACK")
    end
  until is_done
end

-- Inserts the rows that `make` returns for the numbers from 1 to `count`.
function client.load(name, count, make)
  local rows = {}
  for number = 1, count do
    local values = { make(number) }
    for at, value in ipairs(values) do values[at] = literal(value) end
    rows[#rows + 1] = table.concat(values, ",")
    if #rows == LOAD_ROWS or number == count then
      client.query(("INSERT INTO %s VALUES (%s)"):format(name, table.concat(rows, "),(")))
      rows = {}
    end
  end
end

-- Creates the tables of a script, calls `fill`, and analyzes them.
function client.create(script, fill)
  thread_init()
  for sql in script:gmatch("([^;]+);") do client.query(sql) end
  fill()
  for name in script:gmatch("CREATE TABLE ([%w_]+)") do client.query("ANALYZE TABLE " .. name) end
end

-- Defines the command `check`, for queries that count the violations of each condition.
function client.define_check(conditions)
  local function verify()
    thread_init()
    for name, sql in pairs(conditions) do
      local count = client.query(sql)[1][1]
      assert(count == "0", ("consistency condition %s is violated by %s rows"):format(name, count))
    end
  end
  sysbench.cmdline.commands = { check = { verify } }
end

function client.letters(least, most)
  return sysbench.rand.string(("@"):rep(sysbench.rand.uniform(least, most or least)))
end

function thread_init()
  local options = sysbench.opt
  assert(options.protocol == "text" or options.protocol == "prepared", "--protocol must be text or prepared")
  local hosts = {}
  for host in options.hosts:gmatch("[^,]+") do hosts[#hosts + 1] = host end
  local host, password = hosts[(sysbench.tid or 0) % #hosts + 1], options.password
  connection = C.mysql_init(nil)
  if C.mysql_real_connect(connection, host, "root", password, options.database, options.port, nil, 0) == nil then
    fail(C.mysql_errno(connection), C.mysql_error(connection), "connect")
  end
  client.query("SET NAMES utf8mb4")
  client.query("SET sql_mode = 'STRICT_TRANS_TABLES'")
  if options.server_pid ~= 0 then
    assert(C.clock_getcpuclockid(options.server_pid, clock) == 0, "no process has --server-pid")
    assert(costs[options.cost], "--cost must be cpu or wakeups")
    for path in io.popen(("ls /proc/%d/task/*/schedstat"):format(options.server_pid)):lines() do threads[path] = 0 end
    cost_before = server_cost()
  end
end

function thread_done()
  C.mysql_close(connection)
  -- One write, because the threads finish at the same time.
  io.write(("commits\t%d\tretries\t%d\n"):format(commits, retries))
  for _, statement in pairs(statements) do
    -- Statements that differ in the length of a list or the number of a column are reported together.
    local name = statement.sql:gsub("%(%?[,?]*%)", "(...)"):gsub("_%d%d", "_xx")
    if statement.count > 0 then print("cost", statement.count, statement.cost, name) end
  end
end

return client
