%% The workloads of `src/local/workload.rs`, on gen_servers or on plain processes.
-module(local).
-behaviour(gen_server).
-export([main/1, init/1, handle_call/3, handle_cast/2]).

-define(RING_ACTORS, 100).
-define(FAN_OUT, 10).
-define(WORKERS, 50).
-define(CALLERS, 20).
-define(KEYS, 4096).

%% The atomics of a round: its result, and the number of its running processes, including `main`.
-define(SUM, 1).
-define(RUNNING, 2).

-record(round, {by, main, atomics}).

main([By]) ->
    orders:serve(fun(Order) -> measure(Order, #round{by = By, main = self(), atomics = atomics:new(2, [])}) end).

measure([idle, Actors], Round) ->
    orders:repeat(Actors, fun(Number) -> Number = ask(start({adder, 1, 0}, Round), Number, Round) end),
    0;
measure([Workload, Size], Round) ->
    Began = erlang:monotonic_time(),
    enter(Round),
    run(Workload, Size, Round),
    leave(Round),
    receive ended -> ok end,
    Sum = Size * (Size + 1) div 2,
    Sum = atomics:get(Round#round.atomics, ?SUM),
    orders:seconds_since(Began).

run(ping_pong, Asks, Round) ->
    Adder = start({adder, 1, 0}, Round),
    tell(Adder, ask_each(Adder, 1, 1, Asks, 0, Round), Round);
run(dictionary, Asks, Round) ->
    Dictionary = start(#{}, Round),
    Caller = fun(First) -> ask_each(Dictionary, First, ?CALLERS, Asks, 0, Round) end,
    tell(Dictionary, orders:sum_of_callers(?CALLERS, Caller), Round);
run(ring, Hops, Round) ->
    [First | Rest] = Members = [start({member, none, 0}, Round) || _ <- lists:seq(1, ?RING_ACTORS)],
    [tell(Member, {next, Next}, Round) || {Member, Next} <- lists:zip(Members, Rest ++ [First])],
    tell(First, {token, Hops}, Round);
run(throughput, Tells, Round) ->
    Adders = list_to_tuple([start({adder, Tells div ?WORKERS, 0}, Round) || _ <- lists:seq(1, ?WORKERS)]),
    orders:repeat(Tells, fun(Number) -> tell(element(1 + Number rem ?WORKERS, Adders), Number, Round) end);
run(create, Actors, Round) ->
    orders:repeat(Actors, fun(Number) -> tell(start({adder, 1, 0}, Round), Number, Round) end);
run(skynet, Leaves, Round) ->
    grow(none, 1, Leaves, Round).

ask_each(_, Number, _, Last, Sum, _) when Number > Last ->
    Sum;
ask_each(To, Number, Step, Last, Sum, Round) ->
    ask_each(To, Number + Step, Step, Last, Sum + ask(To, Number, Round), Round).

%% Handles an ask. Returns the answer, and the next state of the process.
answer(Number, #{} = Dictionary) ->
    Key = Number rem ?KEYS,
    {maps:get(Key, Dictionary, 0), Dictionary#{Key => Number}};
answer(Number, State) ->
    {Number, State}.

%% Handles a message. Returns the next state of the process, or `stop`.
handle({next, Next}, {member, none, Sum}, _) ->
    {member, Next, Sum};
handle({token, Left}, {member, Next, Sum}, Round) ->
    Left > 1 andalso tell(Next, {token, Left - 1}, Round),
    case Left =< ?RING_ACTORS of
        true -> finish(none, Sum + Left, Round);
        false -> {member, Next, Sum + Left}
    end;
handle(Number, {adder, 1, Sum}, Round) ->
    finish(none, Sum + Number, Round);
handle(Number, {adder, Left, Sum}, _) ->
    {adder, Left - 1, Sum + Number};
handle(Replaced, #{} = Dictionary, Round) ->
    finish(none, Replaced + lists:sum(maps:values(Dictionary)), Round);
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

start(State, #round{by = process} = Round) ->
    enter(Round),
    spawn(fun() -> loop(State, Round) end);
start(State, #round{by = gen_server} = Round) ->
    enter(Round),
    {ok, Server} = gen_server:start(?MODULE, {State, Round}, []),
    Server.

tell(To, Message, #round{by = process}) -> To ! Message, ok;
tell(To, Message, #round{by = gen_server}) -> gen_server:cast(To, Message).

ask(To, Number, #round{by = process}) ->
    To ! {ask, self(), Number},
    receive {answer, Answer} -> Answer end;
ask(To, Number, #round{by = gen_server}) ->
    gen_server:call(To, Number).

loop(stop, _) ->
    ok;
loop(State, Round) ->
    receive
        {ask, From, Number} ->
            {Answer, Next} = answer(Number, State),
            From ! {answer, Answer},
            loop(Next, Round);
        Message ->
            loop(handle(Message, State, Round), Round)
    end.

init(Server) -> {ok, Server}.

handle_call(Number, _From, {State, Round}) ->
    {Answer, Next} = answer(Number, State),
    {reply, Answer, {Next, Round}}.

handle_cast(Message, {State, Round} = Server) ->
    case handle(Message, State, Round) of
        stop -> {stop, normal, Server};
        Next -> {noreply, {Next, Round}}
    end.
