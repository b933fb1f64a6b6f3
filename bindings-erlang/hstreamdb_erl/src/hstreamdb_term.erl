%% @private Normalises Erlang and Elixir strings, times, options and records for the native functions.
-module(hstreamdb_term).

-include("hstreamdb.hrl").

-export([
    text/1,
    texts/1,
    key/1,
    offset/1,
    unix_micros/1,
    json/1,
    prefixed/1,
    options/1,
    record/1,
    id_to_binary/1,
    reason/1,
    format_error/2,
    is_nothing/1
]).

%% Seconds from the year 0 to 1970.
-define(EPOCH, 62167219200).
%% Larger binaries are not validated here.
-define(LARGE_BYTES, 65536).
%% Maximum length of the text of a reason.
-define(MAX_REASON, 1000).
%% The null values of Erlang, Elixir and JSON. They must not be converted to text like other atoms.
-define(IS_NOTHING(Term), (Term =:= undefined orelse Term =:= nil orelse Term =:= null)).

-spec is_nothing(term()) -> boolean().
is_nothing(Term) -> ?IS_NOTHING(Term).

-spec text(hstreamdb:text()) -> binary().
text(Nothing) when ?IS_NOTHING(Nothing) ->
    error({no_text, Nothing});
text(Text) when is_atom(Text) ->
    atom_to_binary(Text, utf8);
%% Validating it would block the scheduler; the native functions do that on a dirty one.
text(Text) when is_binary(Text), byte_size(Text) > ?LARGE_BYTES ->
    Text;
text(Text) ->
    try unicode:characters_to_binary(Text) of
        Utf8 when is_binary(Utf8) -> Utf8;
        _ -> error({no_text, Text})
    catch
        error:badarg -> error({no_text, Text})
    end.

%% Accepts a list of strings or a single string.
-spec texts([hstreamdb:text()] | hstreamdb:text()) -> [binary()].
texts([First | _] = Texts) when not is_integer(First) -> lists:map(fun text/1, Texts);
texts([]) -> [];
texts(Text) -> [text(Text)].

%% Keys are hashed and sent as UTF-8.
-spec key(hstreamdb:key()) -> binary().
key(Nothing) when ?IS_NOTHING(Nothing) -> <<>>;
key(Key) -> text(Key).

-spec offset(hstreamdb:offset()) -> binary().
offset(#record_id{} = Id) -> id_to_binary(Id);
offset(Ms) when is_integer(Ms) -> integer_to_binary(Ms);
offset(Ms) when is_float(Ms) -> integer_to_binary(floor(Ms));
offset({_, _, _} = Time) -> iso(Time);
offset({{_, _, _}, {_, _, _}} = Time) -> iso(Time);
offset(#{year := _, month := _, day := _, hour := _, minute := _, second := _} = Time) -> iso(Time);
offset(Text) -> text(Text).

-spec unix_micros(erlang:timestamp() | calendar:datetime() | map()) -> integer().
unix_micros({Mega, Seconds, Micros}) ->
    (Mega * 1000000 + Seconds) * 1000000 + Micros;
unix_micros({{_, _, _}, {_, _, _}} = Universal) ->
    (calendar:datetime_to_gregorian_seconds(Universal) - ?EPOCH) * 1000000;
unix_micros(#{year := Year, month := Month, day := Day, hour := Hour, minute := Minute, second := Second} = Time) ->
    {Micros, _Digits} = maps:get(microsecond, Time, {0, 0}),
    Offset = maps:get(utc_offset, Time, 0) + maps:get(std_offset, Time, 0),
    unix_micros({{Year, Month, Day}, {Hour, Minute, Second}}) - Offset * 1000000 + Micros.

iso(Time) ->
    Ms = erlang:convert_time_unit(unix_micros(Time), microsecond, millisecond),
    list_to_binary(calendar:system_time_to_rfc3339(Ms, [{unit, millisecond}, {offset, "Z"}])).

%% A keyword list is an object, also inside another one.
-spec json(hstreamdb:text() | hstreamdb:options()) -> binary() | map().
json([]) -> #{};
json(Value) ->
    case is_map(Value) orelse hstreamdb_options:is_keyword(Value) of
        true -> with_objects(Value);
        false -> text(Value)
    end.

with_objects(Fields) when is_map(Fields), not is_map_key('__struct__', Fields) ->
    maps:map(fun(_Name, Value) -> with_objects(Value) end, Fields);
with_objects(Items) when length(Items) > 0 ->
    case hstreamdb_options:is_keyword(Items) of
        true -> with_objects(hstreamdb_options:to_map(Items));
        false -> lists:map(fun with_objects/1, Items)
    end;
with_objects(Value) ->
    Value.

%% The last argument of a call that lists names is its options, or just the prefix.
-spec prefixed(hstreamdb:options() | hstreamdb:text() | hstreamdb:nothing()) -> hstreamdb:options().
prefixed(Given) ->
    case is_map(Given) orelse hstreamdb_options:is_keyword(Given) of
        true -> Given;
        false -> #{prefix => Given}
    end.

%% A null value selects the option's default.
-spec options(hstreamdb:options()) -> #{binary() => term()}.
options(Options) ->
    Pairs = maps:to_list(hstreamdb_options:to_map(Options)),
    maps:from_list([option(text(Name), Value) || {Name, Value} <- Pairs, not ?IS_NOTHING(Value)]).

option(Name, Value) when Name =:= <<"from">>; Name =:= <<"until">> -> {Name, offset(Value)};
%% For other options, the empty list is the empty string.
option(Name, []) when Name =:= <<"metadata">>; Name =:= <<"host_mapping">> -> {Name, #{}};
option(Name, Value) ->
    try
        {Name, value(Value)}
    catch
        %% The value may be a secret.
        error:{no_text, _} -> error({wrong_option, Name})
    end.

value(Value) when is_boolean(Value); is_integer(Value); is_float(Value); is_binary(Value) -> Value;
value(#record_id{} = Id) -> Id;
value(Map) when is_map(Map) -> maps:from_list([{text(Name), text(Value)} || {Name, Value} <- maps:to_list(Map)]);
value([{_, _} | _] = Pairs) -> value(hstreamdb_options:to_map(Pairs));
%% The parts of one string.
value([Part | _] = Parts) when not is_integer(Part) -> [text([Each]) || Each <- Parts];
value(Value) -> text(Value).

%% Raises an error for an invalid record, before any record of the call is sent.
-spec record(hstreamdb:record()) -> {binary(), term()} | {binary(), term(), [{binary(), binary()}]}.
record(#{kind := raw, key := Key, payload := Payload, attributes := Attributes}) when is_binary(Payload) ->
    {key(Key), Payload, attributes(Attributes)};
record(#{kind := hrecord, key := Key, payload := Payload, attributes := Attributes}) when is_binary(Payload) ->
    {key(Key), {hrecord, Payload}, attributes(Attributes)};
record(#{kind := hrecord, key := Key, payload := Fields, attributes := Attributes}) when is_map(Fields) ->
    {key(Key), Fields, attributes(Attributes)};
%% A record read by `hstreamdb_client', whose payload is already encoded.
record({Key, #{header := #{flag := 'JSON', attributes := Attributes}, payload := Payload, recordId := _}}) ->
    {key(Key), {hrecord, Payload}, attributes(Attributes)};
record({Key, #{header := #{flag := Flag, attributes := Attributes}, payload := Payload}}) ->
    {key(Key), flagged(Flag, Payload), attributes(Attributes)};
record({Key, #{header := #{flag := Flag}, payload := Payload}}) -> {key(Key), flagged(Flag, Payload)};
record({Key, Payload}) -> {key(Key), payload(Payload)};
record({Key, Payload, Attributes}) when is_map(Attributes); is_list(Attributes) ->
    {key(Key), payload(Payload), attributes(Attributes)};
record(Other) -> error({no_record, Other}, [Other], [{error_info, #{module => ?MODULE}}]).

%% The shell and Elixir print this with the exception.
-spec format_error(term(), [tuple()]) -> #{1 := string()}.
format_error(badarg, _Stack) -> #{1 => "a payload is a map or iodata; convert a list of pairs to a map"};
format_error(_Reason, _Stack) -> #{1 => "a record is {Key, Payload}; its key may be undefined or nil"}.

attributes(Attributes) when is_map(Attributes) -> attributes(maps:to_list(Attributes));
attributes(Pairs) -> lists:map(fun attribute/1, Pairs).

attribute({Name, Value}) -> {text(Name), text(Value)};
attribute(Other) -> error({no_attribute, Other}).

payload(Payload) when is_binary(Payload); is_map(Payload) -> Payload;
%% A record may be converted twice.
payload({Tag, Content} = Converted) when (Tag =:= hrecord orelse Tag =:= json), is_binary(Content) -> Converted;
payload([{_, _} | _] = Pairs) -> error(badarg, [Pairs], [{error_info, #{module => ?MODULE}}]);
payload(Payload) -> iolist_to_binary(Payload).

%% A record built by `hstreamdb:to_record/3'.
flagged(Flag, Payload) when Flag =:= 0; Flag =:= 'JSON' -> {json, iolist_to_binary(Payload)};
flagged(_Flag, Payload) -> iolist_to_binary(Payload).

-spec id_to_binary(#record_id{}) -> binary().
id_to_binary(#record_id{shard_id = Shard, batch_id = Batch, batch_index = Index}) ->
    iolist_to_binary(io_lib:format("~b-~b-~b", [Shard, Batch, Index])).

%% Formats the reason for a failure as short text. A string stays as it is.
-spec reason(term()) -> binary().
reason(#{kind := _, message := Message, may_have_been_applied := _}) ->
    reason(Message);
reason(#{'__exception__' := true} = Exception) ->
    try hstreamdb_optional:call('Elixir.Exception', format_banner, [error, Exception]) of
        <<"** ", Banner/binary>> -> reason(Banner)
    catch
        error:_ -> reason(maps:remove('__exception__', Exception))
    end;
reason(Reason) ->
    Text =
        case is_string(Reason) of
            true -> string:slice(Reason, 0, ?MAX_REASON);
            false -> io_lib:format("~0tP", [Reason, 20], [{chars_limit, ?MAX_REASON}])
        end,
    unicode:characters_to_binary(Text).

is_string(Term) when is_binary(Term) -> is_binary(unicode:characters_to_binary(Term));
is_string(Term) -> io_lib:printable_unicode_list(Term).
