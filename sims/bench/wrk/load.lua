-- Calls one counter after the other. The arguments are the method, the prefix of the keys, their
-- number, and a prefix for ids if the requests have any.

local method, prefix, keys, ids
local made = 0

function init(arguments)
    method, prefix, keys, ids = arguments[1], arguments[2], tonumber(arguments[3]), arguments[4]
end

function request()
    local path = string.format("/Counter/%s-%d/%s", prefix, made % keys, method)
    local headers = {}
    if ids then
        -- The ids of real clients are random, so they fall all over an index.
        headers["Idempotency-Key"] = string.format("%08x-%s-%d", math.random(2 ^ 30), ids, made)
    end
    made = made + 1
    return wrk.format("POST", path, headers, "")
end

function done(summary)
    local failures = 0
    for _, count in pairs(summary.errors) do
        failures = failures + count
    end
    local report = '{"answers": %d, "failures": %d, "elapsed_s": %f}'
    print(report:format(summary.requests, failures, summary.duration / 1e6))
end
