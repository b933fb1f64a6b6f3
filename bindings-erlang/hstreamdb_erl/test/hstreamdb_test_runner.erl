%% Runs one EUnit module for test.sh, and writes its counts to a file as `PASSED FAILED SKIPPED'.
-module(hstreamdb_test_runner).

-behaviour(eunit_listener).

-include("hstreamdb_deadlines.hrl").

-export([main/1, seeds/3]).
-export([start/1, init/1, handle_begin/3, handle_end/3, handle_cancel/3, terminate/2]).

-spec main([string()]) -> no_return().
main([Name, File]) ->
    Module = list_to_atom(Name),
    Functions = [{Function, atom_to_list(Function)} || {Function, 0} <- Module:module_info(exports)],
    %% EUnit would give a plain test function only 5 seconds.
    Plain = [{timeout, ?TEST_SECS, {Text, fun Module:Function/0}} || {Function, Text} <- Functions, lists:suffix("_test", Text)],
    Generated = [{generator, Module, Function} || {Function, Text} <- Functions, lists:suffix("_test_", Text)],
    Result = eunit:test(Plain ++ Generated, [verbose, {print_depth, 100}, {report, {?MODULE, [{runner, self()}]}}]),
    receive
        {?MODULE, #{pass := Passed, fail := Failed, skip := Skipped}} ->
            %% EUnit counts no failure for a timeout, a killed test or a failed setup.
            Least = maps:get(Result, #{ok => 0}, 1),
            ok = file:write_file(File, io_lib:format("~b ~b ~b~n", [Passed, max(Least, Failed), Skipped])),
            halt()
    after ?HANG_MS -> halt(1)
    end.

%% Consecutive seeds from HSTREAM_TEST_SEED: `Few' by default, `More' with HSTREAM_TEST_ALL, `Many' with HSTREAM_TEST_FULL.
-spec seeds(pos_integer(), pos_integer(), pos_integer()) -> [integer()].
seeds(Few, More, Many) ->
    Count =
        case {os:getenv("HSTREAM_TEST_FULL", ""), os:getenv("HSTREAM_TEST_ALL", "")} of
            {"", ""} -> Few;
            {"", _} -> More;
            _ -> Many
        end,
    First = list_to_integer(os:getenv("HSTREAM_TEST_SEED", "1")),
    lists:seq(First, First + Count - 1).

-spec start(proplists:proplist()) -> pid().
start(Options) -> eunit_listener:start(?MODULE, Options).

-spec init(proplists:proplist()) -> pid().
init(Options) -> proplists:get_value(runner, Options).

-spec handle_begin(test | group, proplists:proplist(), pid()) -> pid().
handle_begin(_Kind, _Data, Runner) -> Runner.

%% Appends the duration of a test to the file in HSTREAM_TEST_TIMES.
-spec handle_end(test | group, proplists:proplist(), pid()) -> pid().
handle_end(test, Data, Runner) ->
    #{time := Ms, desc := Title} = maps:from_list(Data),
    Line = unicode:characters_to_binary(io_lib:format("~.3f\terlang\t~ts~n", [Ms / 1000, Title])),
    [ok = file:write_file(File, Line, [append]) || File <- [os:getenv("HSTREAM_TEST_TIMES", "")], File =/= ""],
    Runner;
handle_end(group, _Data, Runner) ->
    Runner.

-spec handle_cancel(test | group, proplists:proplist(), pid()) -> pid().
handle_cancel(_Kind, _Data, Runner) -> Runner.

-spec terminate({ok, proplists:proplist()} | {error, term()}, pid()) -> term().
terminate({ok, Counts}, Runner) -> Runner ! {?MODULE, maps:from_list(Counts)};
terminate({error, _Reason}, Runner) -> Runner ! {?MODULE, #{pass => 0, fail => 1, skip => 0}}.
