-- A job queue. One event adds a job, and then finishes the oldest one that no other worker has locked.

local client = require("client")
local run = client.run
local BACKLOG = 200

local SCHEMA = [[
CREATE TABLE job (id BIGINT AUTO_INCREMENT PRIMARY KEY, runs INT NOT NULL, body TEXT NOT NULL, KEY (runs, id));
]]

function prepare()
  client.create(SCHEMA, function()
    client.load("job", BACKLOG, function(n) return n, 0, client.letters(20) end)
  end)
end

client.define_check({
  ["each job runs once"] = "SELECT COUNT(*) FROM job WHERE runs > 1",
  ["no worker finds the queue empty"] = ("SELECT COUNT(*) <> %d FROM job WHERE runs = 0"):format(BACKLOG),
})

function event()
  run("INSERT INTO job (runs, body) VALUES (0, ?)", client.letters(20))
  client.transaction(function()
    local id = client.row("SELECT id FROM job WHERE runs = 0 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED")
    if id then run("UPDATE job SET runs = runs + 1 WHERE id = ?", tonumber(id)) end
  end)
end
