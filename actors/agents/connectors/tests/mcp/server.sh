# An MCP server for tests. It lists the tools in the file $1. A call with "hang" gets no answer.
echo $$ >"$1.pid"
while read -r line; do
    id=${line#*\"id\":}
    case $line in
        *'"initialize"'*) result='{"protocolVersion":"2025-06-18","capabilities":{"tools":{}},"serverInfo":{"name":"test","version":"1"}}' ;;
        *tools/list*) result="{\"tools\":$(cat "$1")}" ;;
        *'"hang"'*) : >"$1.hangs"; continue ;;
        *tools/call*) result="{\"content\":[{\"type\":\"text\",\"text\":\"tea$CARGO_MANIFEST_DIR$NAMED\"}]}" ;;
        *) continue ;;
    esac
    printf '{"jsonrpc":"2.0","id":%s,"result":%s}\n' "${id%%[!0-9]*}" "$result"
done
