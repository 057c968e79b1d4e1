-- Discovers services as the Consul discovery of the gateway APISIX does, inside of nginx: two parked
-- requests, for the catalog and for all checks; when one ends, both again without waiting and then the
-- passing instances of each service. What it finds is /nodes, what was wrong with an answer /complaints.
--
-- The HTTP client is written out, over a socket, so that it sees the bytes of a head as they came.
local cjson = require "cjson"

local M = { nodes = {}, complaints = {}, rounds = 0, waits = 0 }
local PORT = tonumber(os.getenv("REGISTRY_PORT"))
local WAIT_S, KEPT = 60, 200
local SKIP = { consul = true }

local function complain(...)
    if #M.complaints < KEPT then
        table.insert(M.complaints, table.concat({ ... }, " "))
    end
end

-- {status, reason, lines, headers by their exact name}, or nil and why.
local function read_head(sock)
    local line, err = sock:receive("*l")
    if not line then
        return nil, err
    end
    local version, status, reason = line:match("^(HTTP/%d%.%d) (%d%d%d) (.*)$")
    if version ~= "HTTP/1.1" then
        return nil, "status line: " .. line
    end
    local head = { status = tonumber(status), reason = reason, headers = {} }
    repeat
        line, err = sock:receive("*l")
        if not line then
            return nil, err
        end
        local name, value = line:match("^([^:]+): (.*)$")
        if name then
            head.headers[name] = value
        end
    until line == ""
    return head
end

local function read_chunks(sock)
    local parts = {}
    while true do
        local line, err = sock:receive("*l")
        local size = line and tonumber(line:match("^%x+"), 16)
        if not size then
            return nil, err or ("chunk: " .. line)
        end
        local part
        part, err = size > 0 and sock:receive(size) or ""
        if not part then
            return nil, err
        end
        parts[#parts + 1] = part
        sock:receive("*l")
        if size == 0 then
            return table.concat(parts)
        end
    end
end

local function read_body(sock, headers)
    if headers["Transfer-Encoding"] == "chunked" then
        return read_chunks(sock)
    end
    return sock:receive(tonumber(headers["Content-Length"]))
end

-- What the gateway's client stands on; a string comparison there is one here.
local function judge(path, head)
    local h = head.headers
    if head.status ~= 200 or head.reason:sub(1, 2) ~= "OK" then
        complain(path, "status", head.status, head.reason)
    end
    if h["Content-Type"] ~= "application/json" then
        complain(path, "Content-Type", tostring(h["Content-Type"]))
    end
    if not (h["X-Consul-Index"] or ""):match("^[1-9]%d*$") then
        complain(path, "X-Consul-Index", tostring(h["X-Consul-Index"]))
    end
    if not (h["X-Consul-Lastcontact"] or ""):match("^%d+$")
        or h["X-Consul-Knownleader"] ~= "true" then
        complain(path, "leader", tostring(h["X-Consul-Knownleader"]))
    end
end

-- A GET; {index, body (decoded)}, or nil and why.
local function get(path)
    local sock = ngx.socket.tcp()
    sock:settimeouts(2000, 2000, (WAIT_S + WAIT_S / 16 + 2) * 1000)
    local ok, err = sock:connect("127.0.0.1", PORT)
    if not ok then
        return nil, err
    end
    ok, err = sock:send("GET " .. path .. " HTTP/1.1\r\nHost: 127.0.0.1:" .. PORT
        .. "\r\nX-Consul-Token: \r\nUser-Agent: lua-resty-http\r\n\r\n")
    local head, body
    if ok then
        head, err = read_head(sock)
    end
    if head then
        body, err = read_body(sock, head.headers)
    end
    if not body then
        sock:close()
        return nil, err
    end
    sock:setkeepalive(60000, 8)
    judge(path, head)
    local good, decoded = pcall(cjson.decode, body)
    if not good then
        complain(path, "is no JSON")
        return nil, "no JSON"
    end
    return { index = tonumber(head.headers["X-Consul-Index"]), body = decoded }
end

local function watch(path, index)
    return get(path .. "?wait=" .. WAIT_S .. "s&index=" .. index)
end

local CATALOG, CHECKS = "/v1/catalog/services", "/v1/health/state/any"

-- {service: {"host:port", ...}}; a `null` where a list should be is an error of Lua here, too.
local function collect(catalog)
    local nodes = {}
    for name in pairs(catalog.body) do
        if not SKIP[name] then
            local found, err = get("/v1/health/service/" .. name .. "?passing")
            if not found then
                return nil, err
            end
            nodes[name] = {}
            for _, entry in ipairs(found.body) do
                local s = entry.Service
                if type(s.Tags) ~= "table" or type(entry.Checks) ~= "table" then
                    complain(name, "has null for a list")
                end
                table.insert(nodes[name], s.Address .. ":" .. ((s.Port or 0) == 0 and 80 or s.Port))
            end
            table.sort(nodes[name])
        end
    end
    return nodes
end

local function round(state)
    local a = ngx.thread.spawn(watch, CATALOG, state.catalog)
    local b = ngx.thread.spawn(watch, CHECKS, state.checks)
    local _, woken, err = ngx.thread.wait(a, b)
    ngx.thread.kill(a)
    ngx.thread.kill(b)
    M.waits = M.waits + 1
    if not woken then
        return nil, err
    end
    local catalog, checks
    catalog, err = get(CATALOG)
    if catalog then
        checks, err = get(CHECKS)
    end
    local nodes
    if checks then
        nodes, err = collect(catalog)
    end
    if not nodes then
        return nil, err
    end
    if catalog.index < state.catalog or checks.index < state.checks then
        complain("an index went back")
    end
    state.catalog, state.checks = catalog.index, checks.index
    M.nodes, M.rounds = nodes, M.rounds + 1
    return true
end

function M.run()
    local state = { catalog = 0, checks = 0 }
    while not ngx.worker.exiting() do
        local ok, err = round(state)
        if not ok then
            M.away = err -- the registry is gone; the gateway backs off, too
            ngx.sleep(0.2)
        end
    end
end

function M.answer()
    ngx.say(cjson.encode({ nodes = M.nodes, complaints = M.complaints, rounds = M.rounds,
        waits = M.waits, away = M.away }))
end

return M
