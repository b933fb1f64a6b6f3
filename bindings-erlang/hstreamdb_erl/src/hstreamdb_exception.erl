%% @private Formats the exceptions of application code, in Elixir's notation if Elixir is running.
-module(hstreamdb_exception).

-export([summary/2, format/3]).

-define(ELIXIR, 'Elixir.Exception').

%% One line, such as `error:{badkey,price}'.
-spec summary(error | exit | throw, term()) -> binary().
summary(error, #{'__exception__' := true} = Exception) ->
    <<"** ", Banner/binary>> = hstreamdb_optional:call(?ELIXIR, format_banner, [error, Exception]),
    hstreamdb_term:reason(Banner);
summary(Class, Reason) ->
    <<(atom_to_binary(Class))/binary, ":", (hstreamdb_term:reason(Reason))/binary>>.

%% The exception with its stack trace.
-spec format(error | exit | throw, term(), [tuple()]) -> unicode:chardata().
format(Class, Reason, Stack) ->
    case erlang:module_loaded(elixir) of
        true -> hstreamdb_optional:call(?ELIXIR, format, [Class, Reason, Stack]);
        false -> erl_error:format_exception(Class, Reason, Stack)
    end.
