#!/usr/bin/env escript
%%! +S 2:2
%% Measures the workloads of `local/workload.rs`.
%% Arguments: ring, create or skynet; cast (gen_servers) or send (plain processes); the number of
%% operations. Prints the elapsed nanoseconds.
-mode(compile).
-export([init/1, handle_call/3, handle_cast/2]).

-define(RING_ACTORS, 100).
-define(FAN_OUT, 10).
-define(DEADLINE_MS, 120000).

%% The atomics of a round: its result, and the number of its running processes, including `main`.
-define(SUM, 1).
-define(RUNNING, 2).

-record(round, {by, main, atomics}).

main([Workload, By, Ops]) ->
    Round = #round{by = list_to_atom(By), main = self(), atomics = atomics:new(2, [])},
    enter(Round),
    {Begun, Last} = run(Workload, list_to_integer(Ops), Round),
    leave(Round),
    receive ended -> ok after ?DEADLINE_MS -> error(processes_still_running) end,
    Elapsed = clock() - Begun,
    Sum = Last * (Last + 1) div 2,
    Sum = atomics:get(Round#round.atomics, ?SUM),
    io:format("~b~n", [Elapsed]).

%% Starts a workload. Returns the time of its start, and the last of the numbers that it sums.
run("ring", Hops, Round) ->
    [First | Rest] = Members = [start({member, none, 0}, Round) || _ <- lists:seq(1, ?RING_ACTORS)],
    [tell(Member, {next, Next}, Round) || {Member, Next} <- lists:zip(Members, Rest ++ [First])],
    Begun = clock(),
    tell(First, {token, Hops}, Round),
    {Begun, Hops};
run("create", Actors, Round) ->
    Begun = clock(),
    [tell(start(adder, Round), Number, Round) || Number <- lists:seq(1, Actors)],
    {Begun, Actors};
run("skynet", Actors, Round) ->
    Leaves = Actors - Actors div ?FAN_OUT,
    Begun = clock(),
    grow(none, 1, Leaves, Round),
    {Begun, Leaves}.

%% Handles a message. Returns the next state of the process, or `stop`.
handle({next, Next}, {member, none, Sum}, _) ->
    {member, Next, Sum};
handle({token, Left}, {member, Next, Sum}, Round) ->
    Left > 1 andalso tell(Next, {token, Left - 1}, Round),
    case Left =< ?RING_ACTORS of
        true -> finish(none, Sum + Left, Round);
        false -> {member, Next, Sum + Left}
    end;
handle(Number, adder, Round) ->
    finish(none, Number, Round);
handle({grow, First, 1}, {subtree, Parent, _, _}, Round) ->
    finish(Parent, First, Round);
handle({grow, First, Leaves}, Subtree, Round) ->
    Share = Leaves div ?FAN_OUT,
    [grow(self(), First + Index * Share, Share, Round) || Index <- lists:seq(0, ?FAN_OUT - 1)],
    Subtree;
handle({sum, Part}, {subtree, Parent, Answers, Sum}, Round) when Answers + 1 =:= ?FAN_OUT ->
    finish(Parent, Sum + Part, Round);
handle({sum, Part}, {subtree, Parent, Answers, Sum}, _) ->
    {subtree, Parent, Answers + 1, Sum + Part}.

grow(Parent, First, Leaves, Round) ->
    tell(start({subtree, Parent, 0, 0}, Round), {grow, First, Leaves}, Round).

%% Sends a sum to the parent, or adds it to the result if there is no parent. Stops the process.
finish(Parent, Sum, Round) ->
    case Parent of
        none -> atomics:add(Round#round.atomics, ?SUM, Sum);
        _ -> tell(Parent, {sum, Sum}, Round)
    end,
    leave(Round),
    stop.

enter(#round{atomics = Atomics}) -> atomics:add(Atomics, ?RUNNING, 1).

leave(#round{main = Main, atomics = Atomics}) ->
    atomics:sub_get(Atomics, ?RUNNING, 1) =:= 0 andalso (Main ! ended).

clock() -> erlang:monotonic_time(nanosecond).

start(State, #round{by = send} = Round) ->
    enter(Round),
    spawn(fun() -> loop(State, Round) end);
start(State, #round{by = cast} = Round) ->
    enter(Round),
    {ok, Server} = gen_server:start(?MODULE, {State, Round}, []),
    Server.

tell(To, Message, #round{by = send}) -> To ! Message, ok;
tell(To, Message, #round{by = cast}) -> gen_server:cast(To, Message).

loop(stop, _) -> ok;
loop(State, Round) -> receive Message -> loop(handle(Message, State, Round), Round) end.

init(Server) -> {ok, Server}.

handle_call(_, _From, Server) -> {stop, unexpected_call, Server}.

handle_cast(Message, {State, Round} = Server) ->
    case handle(Message, State, Round) of
        stop -> {stop, normal, Server};
        Next -> {noreply, {Next, Round}}
    end.
