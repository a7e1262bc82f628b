%% A node that takes the orders of `src/cluster/node.rs`. Each actor is a gen_server.
%%
%% OTP has no entities, so the hash of a key selects a node, whose directory starts and finds them.
%% A post crosses each link once, and the hub of that node sends it to the subscribers there.
-module(cluster).
-behaviour(gen_server).
-export([main/0, init/1, handle_call/3, handle_cast/2]).

-define(HOLDERS, {b@localhost, c@localhost}).

-record(line, {article, count, cents}).
-record(order, {id, customer, lines}).
-record(post, {id, text}).

main() ->
    Handled = counters:new(1, []),
    subscribers = ets:new(subscribers, [named_table, duplicate_bag]),
    {ok, _} = gen_server:start_link({local, shop}, ?MODULE, shop, []),
    %% These two get long queues, which the garbage collector should not copy.
    Busy = [{spawn_opt, [{message_queue_data, off_heap}]}],
    {ok, _} = gen_server:start_link({local, hub}, ?MODULE, hub, Busy),
    {ok, _} = gen_server:start_link({local, directory}, ?MODULE, {directory, Handled}, Busy),
    true = net_kernel:connect_node(element(1, ?HOLDERS)),
    ok = global:sync(),
    orders:answer(atom_to_list(node())),
    orders:serve(fun(Order) -> run(Order, Handled) end).

run([ask, Subject, Size, Callers, Milliseconds], _) ->
    Began = erlang:monotonic_time(),
    Until = Began + erlang:convert_time_unit(Milliseconds, millisecond, native),
    Loop = fun Loop(Number, Calls) ->
        ask(Subject, Size, Number),
        case erlang:monotonic_time() < Until of
            true -> Loop(Number + Callers, Calls + 1);
            false -> Calls + 1
        end
    end,
    Total = orders:sum_of_callers(Callers, fun(First) -> Loop(First, 0) end),
    Total / orders:seconds_since(Began);
run([tell, entities, Keys, Tells], _) ->
    orders:repeat(Tells, fun(Number) ->
        Key = scatter(Number, Keys),
        gen_server:cast(directory(Key), {route, Key, {add, 1}})
    end);
run([subscribe, Topics, Readers], Handled) ->
    orders:repeat(Readers, fun(Number) ->
        {ok, Reader} = gen_server:start_link(?MODULE, {reader, Handled}, []),
        ets:insert(subscribers, {{Topics, Number rem Topics}, Reader})
    end);
run([publish, Topics, Posts], _) ->
    orders:repeat(Posts, fun(Id) ->
        Post = #post{id = Id, text = <<Id:100/unit:8>>},
        gen_server:abcast(tuple_to_list(?HOLDERS), hub, {{Topics, scatter(Id, Topics)}, Post})
    end);
run([handled], Handled) ->
    Count = counters:get(Handled, 1),
    counters:sub(Handled, 1, Count),
    Count.

ask(order, Lines, Id) ->
    Line = #line{article = <<"green tea, 250 g">>, count = 2, cents = 450},
    Order = #order{id = Id, customer = <<"ada@example.org">>, lines = lists:duplicate(Lines, Line)},
    Cents = 900 * Lines,
    {Id, Cents} = gen_server:call({shop, element(1, ?HOLDERS)}, Order);
ask(bytes, Length, Number) ->
    Length = gen_server:call({shop, element(1, ?HOLDERS)}, {store, <<Number:Length/unit:8>>});
ask(entities, Keys, Number) ->
    Key = scatter(Number, Keys),
    {Key, _} = gen_server:call(directory(Key), {read, Key}).

scatter(Number, Keys) -> Number * 7919 rem Keys.

directory(Key) -> {directory, element(1 + erlang:phash2(Key, 2), ?HOLDERS)}.

init(State) -> {ok, State}.

handle_call(#order{id = Id, lines = Lines}, _, shop) ->
    {reply, {Id, lists:sum([It#line.count * It#line.cents || It <- Lines])}, shop};
handle_call({store, Bytes}, _, shop) ->
    {reply, byte_size(Bytes), shop};
handle_call({read, Key}, From, Directory) ->
    handle_cast({route, Key, {read, From}}, Directory).

handle_cast({route, Key, Message}, {directory, Handled} = Directory) ->
    %% Does not wait for the start, which would scan this process's queue.
    get(Key) =:= undefined andalso
        put(Key, proc_lib:spawn(gen_server, enter_loop, [?MODULE, [], {counter, Key, 0, Handled}])),
    gen_server:cast(get(Key), Message),
    {noreply, Directory};
handle_cast({add, Step}, {counter, Key, Count, Handled}) ->
    counters:add(Handled, 1, Step),
    {noreply, {counter, Key, Count + Step, Handled}};
handle_cast({read, From}, {counter, Key, Count, _} = Counter) ->
    gen_server:reply(From, {Key, Count}),
    {noreply, Counter};
handle_cast({Topic, Post}, hub) ->
    [gen_server:cast(Reader, Post) || Reader <- ets:lookup_element(subscribers, Topic, 2)],
    {noreply, hub};
handle_cast(#post{text = Text}, {reader, Handled} = Reader) when byte_size(Text) =:= 100 ->
    counters:add(Handled, 1, 1),
    {noreply, Reader}.
