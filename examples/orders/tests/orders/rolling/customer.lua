-- For wrk, with one connection in each thread: a customer who buys two pieces of tea again and again, until the file
-- `stop` exists. The files `paid`, `failed` and `stopped` get a line for each order, failure and customer.
local steps = {
    { "POST", "views/tea-ID" },
    { "POST", "orders/ID", '{"item": "tea", "quantity": 2}' },
    { "GET", "orders/ID", awaits = '"unpaid"' },
    { "POST", "orders/ID/payments", '{"card": "visa"}' },
    { "GET", "banner" },
    { "GET", "reorders/tea" },
    { "GET", "report" },
}
local customers, order, step = 0, 1, 1

local function append(name, line)
    local file = assert(io.open(name, "a"))
    file:write(line .. "\n")
    file:close()
end

function setup(thread)
    customers = customers + 1
    thread:set("customer", customers)
end

function delay()
    return 20
end

function request()
    local method, path, body = unpack(steps[step])
    local headers = { ["Content-Type"] = "application/json", ["Idempotency-Key"] = tostring(step) }
    return wrk.format(method, "/shop/" .. path:gsub("ID", customer .. "-" .. order), headers, body)
end

function response(status, _, body)
    if status ~= 200 then
        append("failed", table.concat({ os.date("!%T"), steps[step][1], steps[step][2], status, body }, " "))
    elseif step == #steps then
        append("paid", customer .. "-" .. order)
        order, step = order + 1, 1
        if io.open("stop") then
            append("stopped", customer)
            wrk.thread:stop()
        end
    elseif body:find(steps[step].awaits or "") then
        step = step + 1
    end
end
