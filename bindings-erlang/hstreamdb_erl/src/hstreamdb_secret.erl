%% @private Keeps passwords, tokens and keys out of what OTP prints: child specifications, states, reasons and stack traces.
%%
%% Avoid changing this module. Supervisors keep its funs for as long as they run, and after a release upgrade that
%% changes it they could not restart their children.
-module(hstreamdb_secret).

-export([hide/1, show/1, run/1, without_arguments/1, outline/1]).
-export_type([hidden/0]).

%% Printed as `#Fun<hstreamdb_secret...>'.
-type hidden() :: fun(() -> term()).

-spec hide(term()) -> hidden().
hide(Term) ->
    case is_hidden(Term) of
        true -> Term;
        false -> fun() -> Term end
    end.

%% @doc Returns the hidden term. Any other term is returned unchanged.
-spec show(term()) -> term().
show(Term) ->
    case is_hidden(Term) of
        true -> Term();
        false -> Term
    end.

is_hidden(Term) -> is_function(Term, 0) andalso erlang:fun_info(Term, module) =:= {module, ?MODULE}.

%% @doc Calls an application callback, and removes the arguments from the stack trace of any exception.
-spec run(fun(() -> Result)) -> Result.
run(Function) ->
    try
        Function()
    catch
        Class:Reason:Stack -> erlang:raise(Class, Reason, without_arguments(Stack))
    end.

%% @doc Replaces the arguments in a stack trace with arities. Erlang includes the arguments when no clause matches.
-spec without_arguments([tuple()]) -> [tuple()].
without_arguments(Stack) -> lists:map(fun entry/1, Stack).

entry({Module, Function, Arguments, Location}) when is_list(Arguments) ->
    {Module, Function, length(Arguments), lists:keydelete(error_info, 1, Location)};
entry({Function, Arguments, Location}) when is_list(Arguments) ->
    {Function, length(Arguments), lists:keydelete(error_info, 1, Location)};
entry(Entry) ->
    Entry.

%% @doc Keeps only the atoms and numbers of an exit reason, because binaries, lists and maps may hold secrets.
-spec outline(term()) -> term().
outline(Term) when is_atom(Term); is_number(Term) -> Term;
outline(Term) when is_tuple(Term) -> list_to_tuple(lists:map(fun outline/1, tuple_to_list(Term)));
outline(_Term) -> '_'.
