%% The child's side of `src/process.rs`, and the loops that the workloads share.
-module(orders).
-export([serve/1, answer/1, repeat/2, sum_of_callers/2, seconds_since/1]).

%% Passes the words of each order to a function, and prints its result. Halts at the end of the input.
serve(Handle) ->
    case io:get_line("") of
        eof ->
            halt();
        Line ->
            {ok, Tokens, _} = erl_scan:string(Line),
            answer(Handle(lists:map(fun erl_scan:symbol/1, Tokens))),
            serve(Handle)
    end.

%% Prints `null`, a number or a string, which look the same in JSON.
answer(Value) -> io:format("~p~n", [Value]).

%% Calls a function with each number from `Count` down to 1.
repeat(0, _) -> null;
repeat(Count, Step) -> Step(Count), repeat(Count - 1, Step).

%% Runs a function in a process for each number from 1 to `Callers`, and adds up the results.
sum_of_callers(Callers, Run) ->
    Monitors = [spawn_monitor(fun() -> exit({sum, Run(It)}) end) || It <- lists:seq(1, Callers)],
    lists:sum([receive {'DOWN', It, _, _, Why} -> {sum, Sum} = Why, Sum end || {_, It} <- Monitors]).

seconds_since(Began) -> erlang:convert_time_unit(erlang:monotonic_time() - Began, native, nanosecond) / 1.0e9.
