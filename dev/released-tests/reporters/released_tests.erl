%% Runs an EUnit module or a Common Test suite without groups, and prints the outcome of each test.
-module(released_tests).

-behaviour(eunit_listener).

-export([main/1, start/1, init/1, handle_begin/3, handle_end/3, handle_cancel/3, terminate/2]).

-define(TEST_SECS, 120).

-spec main([string()]) -> no_return().
main([Name]) ->
    true = register(?MODULE, self()),
    Tests = tests(list_to_atom(Name), lists:suffix("_SUITE", Name)),
    _ = eunit:test(Tests, [verbose, {print_depth, 60}, {report, {?MODULE, [{module, Name}]}}]),
    receive
        {?MODULE, Lines} -> io:format("~n~ts~nall outcomes are reported~n", [Lines])
    end,
    halt().

tests(Module, true) ->
    [plain(Case, fun() -> run_case(Module, Case) end) || Case <- Module:all()];
tests(Module, false) ->
    Named = fun(Suffix) -> [Name || {Name, 0} <- Module:module_info(exports), lists:suffix(Suffix, atom_to_list(Name))] end,
    [plain(Name, fun Module:Name/0) || Name <- Named("_test")] ++ [{generator, Module, Name} || Name <- Named("_test_")].

plain(Name, Test) -> {spawn, {timeout, ?TEST_SECS, {atom_to_list(Name), Test}}}.

run_case(Module, Case) ->
    Config = Module:init_per_testcase(Case, []),
    try
        Module:Case(Config)
    after
        Module:end_per_testcase(Case, Config)
    end.

%% `cancelled' is the id of the last cancelled test.
-type state() :: #{module := string(), lines := unicode:chardata(), cancelled := [pos_integer()] | none}.

-spec start(proplists:proplist()) -> pid().
start(Options) -> eunit_listener:start(?MODULE, Options).

-spec init(proplists:proplist()) -> state().
init(Options) -> #{module => proplists:get_value(module, Options), lines => [], cancelled => none}.

-spec handle_begin(test | group, proplists:proplist(), state()) -> state().
handle_begin(_Kind, _Data, State) -> State.

-spec handle_end(test | group, proplists:proplist(), state()) -> state().
handle_end(test, Data, State) ->
    #{status := Status} = Test = maps:from_list(Data),
    add(maps:get(Status, #{ok => passed}, failed), [": ", title(Test)], State);
handle_end(group, _Data, State) ->
    State.

%% The timeout or exit of a test also cancels its groups. Any other cancelled group counts for the whole module.
-spec handle_cancel(test | group, proplists:proplist(), state()) -> state().
handle_cancel(test, Data, State) ->
    #{id := Id} = Test = maps:from_list(Data),
    add(failed, [": ", title(Test)], State#{cancelled := Id});
handle_cancel(group, Data, #{cancelled := Id} = State) ->
    case Id =/= none andalso lists:prefix(proplists:get_value(id, Data), Id) of
        true -> State;
        false -> add(failed, "", State)
    end.

-spec terminate({ok | error, term()}, state()) -> term().
terminate({ok, _Counts}, #{lines := Lines}) -> ?MODULE ! {?MODULE, Lines};
terminate({error, _Reason}, _State) -> halt(1).

title(#{desc := undefined, source := {_Module, Function, _Arity}}) -> atom_to_list(Function);
title(#{desc := Title}) -> Title.

add(Outcome, Suffix, #{module := Module, lines := Lines} = State) ->
    State#{lines := [Lines, io_lib:format("outcome\t~s\t~s~ts~n", [Outcome, Module, Suffix])]}.
