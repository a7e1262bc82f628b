%% Replaces epmd. Each node listens on a free port, and writes it to a file in the current directory.
-module(ports).
-export([start_link/0, listen_port_please/2, register_node/3, address_please/3, port_please/2]).

-define(PROTOCOL_VERSION, 6).

start_link() -> ignore.

listen_port_please(_Name, _Host) -> {ok, 0}.

register_node(Name, Port, _Driver) ->
    %% The file server does not run yet.
    ok = file:write_file(path(Name), integer_to_binary(Port), [raw]),
    {ok, _Creation = 1}.

address_please(_Name, _Host, inet) -> inet:parse_address("127.0.0.1").

port_please(Name, _Address) ->
    {ok, Port} = file:read_file(path(Name)),
    {port, binary_to_integer(Port), ?PROTOCOL_VERSION}.

path(Name) -> lists:concat([Name, ".port"]).
