%% @private Reads options, which are a map or a keyword list.
-module(hstreamdb_options).

-include_lib("kernel/include/logger.hrl").

-export([parameters/1, is_keyword/1, to_map/1, required/2, of_process/3, warn_unknown/3, timeout/3, text/2, close_ms/1]).

-define(CLOSE_MS, 30000).
%% About 24 days, which stands for `infinity'. Margins can be added to it within the limit of `receive'.
-define(MAX_CLOSE_MS, 16#7FFFFFFF).

%% Whether the term is a non-empty list of pairs whose keys are atoms or binaries.
-spec is_keyword(term()) -> boolean().
is_keyword([{Name, _} | Rest]) when is_atom(Name); is_binary(Name) -> Rest =:= [] orelse is_keyword(Rest);
is_keyword(_Term) -> false.

%% If a list repeats a name, its first value wins, as in Elixir's `Keyword' and Erlang's `proplists'.
-spec to_map(term()) -> map().
to_map(Options) when is_map(Options) ->
    Options;
to_map(Options) ->
    %% The error omits the options, which may contain a password.
    Options =:= [] orelse is_keyword(Options) orelse error({badmap, options}),
    maps:from_list(lists:reverse(Options)).

-spec required(atom(), map()) -> term().
required(Name, Options) ->
    case Options of
        #{Name := Value} -> Value;
        #{} -> error({missing_option, Name})
    end.

%% Returns the options of a supervised process as a map, and warns about those that have no effect.
%% The map always has `close_ms'.
-spec of_process(module(), [atom()], term()) -> map().
of_process(Module, Known, Given) ->
    Options = to_map(hstreamdb_secret:show(Given)),
    ok = warn_unknown(Module, Known ++ [options, when_refused, close_ms], Options),
    Applied = maps:filter(fun(Name, Value) -> applies(Module, Name, Value) end, Options),
    Applied#{close_ms => close_ms(Applied)}.

-spec close_ms(map()) -> non_neg_integer().
close_ms(Options) ->
    case milliseconds(maps:get(close_ms, Options, undefined)) of
        error -> ?CLOSE_MS;
        Ms -> Ms
    end.

milliseconds(infinity) ->
    ?MAX_CLOSE_MS;
milliseconds(Ms) when is_number(Ms), Ms >= 0 ->
    min(ceil(Ms), ?MAX_CLOSE_MS);
milliseconds(Text) when is_binary(Text); is_list(Text) ->
    try
        milliseconds(binary_to_integer(iolist_to_binary(Text)))
    catch
        error:badarg -> error
    end;
milliseconds(_Other) ->
    error.

applies(_Module, argument, _Value) ->
    true;
applies(_Module, _Name, Nothing) when Nothing =:= undefined; Nothing =:= nil; Nothing =:= null ->
    false;
applies(Module, when_refused, Value) when Value =/= wait, Value =/= stop ->
    ?LOG_WARNING("~s ignores the option when_refused, which takes wait or stop", [Module], #{domain => [hstreamdb]}),
    false;
applies(Module, close_ms, Value) ->
    IsValid = milliseconds(Value) =/= error,
    _ = IsValid orelse
        ?LOG_WARNING("~s ignores the option close_ms, which takes milliseconds or infinity", [Module], #{domain => [hstreamdb]}),
    IsValid;
applies(_Module, _Name, _Value) ->
    true.

-spec warn_unknown(module(), [atom()], map()) -> ok.
warn_unknown(Module, Known, Options) ->
    Warn = fun(Name) ->
        Text = "~s ignores the option ~0tP; its options are ~0tp~s",
        ?LOG_WARNING(Text, [Module, Name, 20, Known, advice(Known)], #{domain => [hstreamdb]})
    end,
    lists:foreach(Warn, maps:keys(maps:without(Known, Options))).

advice(Known) ->
    case {lists:member(handler, Known), lists:member(options, Known)} of
        {true, _} -> ". Put handler options such as retries and on_error in handler, and others such as codec in options";
        {false, true} -> ". Put all others in options";
        {false, false} -> ""
    end.

%% Returns an option in milliseconds. The core reports an invalid value or an invalid list.
-spec timeout(atom(), term(), Default) -> pos_integer() | Default.
timeout(Name, Options, Default) ->
    try to_map(Options) of
        Given ->
            case maps:get(Name, Given, maps:get(atom_to_binary(Name), Given, Default)) of
                Ms when is_integer(Ms), Ms > 0 -> Ms;
                _ -> Default
            end
    catch
        error:{badmap, options} -> Default
    end.

%% Returns an option as text: `undefined' if it is missing, and empty if it is invalid. The core refuses that later.
-spec text(atom(), term()) -> binary().
text(Name, Options) ->
    try
        Given = to_map(Options),
        case maps:get(Name, Given, maps:get(atom_to_binary(Name), Given, undefined)) of
            Nothing when Nothing =:= undefined; Nothing =:= nil; Nothing =:= null -> <<"undefined">>;
            Number when is_number(Number) -> integer_to_binary(trunc(Number));
            Text when is_atom(Text) -> atom_to_binary(Text);
            Text -> string:trim(hstreamdb_term:text(Text))
        end
    catch
        error:_ -> <<>>
    end.

%% A keyword list has named parameters. A list of tagged values looks the same, and has positional ones.
-spec parameters(term()) -> term().
parameters(Nothing) when Nothing =:= undefined; Nothing =:= nil; Nothing =:= null ->
    [];
parameters(Given) ->
    case is_keyword(Given) andalso not lists:all(fun is_tagged/1, Given) of
        true -> to_map(Given);
        false -> Given
    end.

is_tagged({Tag, Content}) when Tag =:= decimal; Tag =:= bytes -> is_binary(Content);
is_tagged({Tag, Content}) -> is_tuple(Content) andalso lists:member(Tag, [date, time, timestamp, interval]).
