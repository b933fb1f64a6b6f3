%% @private Formats the exceptions of application code, in Elixir's notation if Elixir is running.
-module(hstreamdb_exception).

-export([summary/2, format/3]).

-define(ELIXIR, 'Elixir.Exception').

%% One line, such as `error:{badkey,price}'.
-spec summary(error | exit | throw, term()) -> binary().
summary(error, #{'__exception__' := true} = Exception) ->
    hstreamdb_term:reason(Exception);
%% A process has crashed.
summary(exit, {Reason, [{Module, Function, _, Location} | _]}) when is_atom(Module), is_atom(Function), is_list(Location) ->
    summary(error, Reason);
%% A call such as `Task.await/2' or `gen_server:call/2' has failed.
summary(exit, {Reason, {Module, Function, Arguments}}) when is_atom(Module), is_atom(Function), length(Arguments) >= 0 ->
    Call =
        case atom_to_binary(Module) of
            <<"Elixir.", Name/binary>> -> [Name, "."];
            Name -> [Name, ":"]
        end,
    iolist_to_binary([summary(exit, Reason), ", in ", Call, atom_to_binary(Function), "/", integer_to_binary(length(Arguments))]);
summary(Class, Reason) ->
    <<(atom_to_binary(Class))/binary, ":", (hstreamdb_term:reason(Reason))/binary>>.

%% The exception with its stack trace.
-spec format(error | exit | throw, term(), [tuple()]) -> unicode:chardata().
format(Class, Reason, Stack) ->
    case erlang:module_loaded(elixir) of
        true -> hstreamdb_optional:call(?ELIXIR, format, [Class, Reason, Stack]);
        false -> erl_error:format_exception(Class, Reason, Stack)
    end.
