-- Replays recorded page views as text. One event is one page view.
--
-- It calls the client library directly, so that rows are received but not converted, and errors can be counted.

local ffi = require("ffi")
local C = ffi.C

ffi.cdef [[
void *mysql_init(void *);
void *mysql_real_connect(void *, const char *, const char *, const char *, const char *, int, const char *, long);
void mysql_close(void *);
int mysql_errno(void *);
const char *mysql_error(void *);
int mysql_real_query(void *, const char *, unsigned long);
void *mysql_store_result(void *);
void mysql_free_result(void *);
int clock_gettime(int, long *);
]]

sysbench.cmdline.options = {
  port = { "Port of the server on 127.0.0.1", 4000 },
  database = { "The database of the site", "" },
  pages = { "A file with records of a page number, a shape number and a statement, each ended by a zero byte", "" },
}

local CLOCK_MONOTONIC = 1
local time, pages, counts, totals, errors = ffi.new("long[2]"), {}, {}, {}, {}
local connection, position, prefix

local function microseconds()
  C.clock_gettime(CLOCK_MONOTONIC, time)
  return tonumber(time[0]) * 1e6 + tonumber(time[1]) / 1e3
end

function thread_init(thread)
  local options = sysbench.opt
  for page, shape, sql in assert(io.open(options.pages)):read("*a"):gmatch("(%d+) (%d+) (%Z*)%z") do
    page, shape = tonumber(page), tonumber(shape)
    pages[page], counts[shape], totals[shape] = pages[page] or {}, 0, 0
    table.insert(pages[page], { shape = shape, sql = sql, varies = sql:find("UNIQUEVALUE", 1, true) })
  end
  position, prefix = math.floor(thread * #pages / options.threads), ("replayed%d-%d-"):format(os.time(), thread)
  connection = C.mysql_init(nil)
  if C.mysql_real_connect(connection, "127.0.0.1", "root", "", options.database, options.port, nil, 0) == nil then
    error(ffi.string(C.mysql_error(connection)))
  end
end

function event()
  position = position + 1
  for _, statement in ipairs(pages[position % #pages + 1]) do
    local shape, sql = statement.shape, statement.sql
    if statement.varies then sql = sql:gsub("UNIQUEVALUE", prefix .. position) end
    local begun = microseconds()
    if C.mysql_real_query(connection, sql, #sql) == 0 then C.mysql_free_result(C.mysql_store_result(connection)) end
    counts[shape], totals[shape] = counts[shape] + 1, totals[shape] + microseconds() - begun
    if C.mysql_errno(connection) ~= 0 then errors[shape] = ffi.string(C.mysql_error(connection)):gsub("%s", " ") end
  end
end

function thread_done()
  C.mysql_close(connection)
  for shape, count in pairs(counts) do
    -- One call for each line, because the threads share the output.
    io.write(("shape\t%d\t%d\t%f\t%s\n"):format(shape, count, totals[shape], errors[shape] or ""))
  end
end
