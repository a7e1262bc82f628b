#!/usr/bin/env bash
# Measures a durable counter beside that of Restate: 64 callers over HTTP, on 10,000 keys, in three alternating rounds.
# Both sync each commit, Umbel to SQLite. Needs npm, curl and wrk. COUNTER may name the built benchmark `counter`.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
counter=${COUNTER:-$(cargo bench -p umbel-cluster-durable --bench counter --no-run --message-format json \
    | sed -n 's/.*"executable":"\([^"]*counter-[^"]*\)".*/\1/p')}
work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null; wait; rm -rf "$work"' EXIT
cd "$work"

# Prints the first URL on a line that matches, as soon as the file has one.
url() { # file, pattern
    timeout 60 sh -c "until grep -i '$2' $1 | grep -Eom1 'http://[0-9.]+:[0-9]+'; do sleep 0.1; done" | head -n 1
}

npm install --silent --ignore-scripts --prefix . @restatedev/restate-server@1.8.1 @restatedev/restate-sdk@1.17.2
"$counter" sqlite:counter.db >umbel.log &
NODE_PATH=node_modules RESTATE_LOGGING=ERROR node "$here/counter.cjs" >service.log &
RESTATE_DISABLE_TELEMETRY=true node_modules/@restatedev/restate-server-*/bin/restate-server --base-dir data \
    --listen-mode tcp --bind-ip 127.0.0.1 --advertised-host 127.0.0.1 --use-random-ports true >restate.log &
umbel=$(url umbel.log http) service=$(url service.log http)
admin=$(url restate.log admin) restate=$(url restate.log ingress)
curl --silent --show-error --fail --retry 30 --retry-delay 1 --retry-all-errors --output /dev/null \
    --json "{\"uri\": \"$service\"}" "$admin/deployments"
echo 'request = function() return wrk.format("POST", "/counter/" .. math.random(10000) .. "/add", nil, "") end' >add.lua

for round in warm-up 1 2 3; do
    for peer in umbel restate; do
        printf '%-8s %-8s' "$round" "$peer"
        wrk --threads 1 --connections 64 --duration 8s --timeout 8s --latency --script add.lua "${!peer}" \
            | awk '/ 50%| 99%|Requests\/sec|Non-2xx|Socket errors/ { printf "%s", "  " $0 } END { print "" }' | tr -s ' '
    done
done
