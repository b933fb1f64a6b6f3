%% @private Starts queries, reads their rows and reports their warnings.
-module(hstreamdb_query).

-include_lib("kernel/include/logger.hrl").

-export([start/5, outcome/1, read/2, all/1, info/1, close/1, row/2]).
-export_type([t/0]).

-define(OPTIONS, [native, codec, on_warning, owner, timeout_ms]).

-record(rows, {
    handle :: reference(),
    on_warning :: fun((hstreamdb:query_warning()) -> term()),
    native :: true | elixir,
    absent :: hstreamdb:absent(),
    codec :: hstreamdb_codec:t() | undefined,
    %% The deadline for collecting all rows.
    limit :: hstreamdb_append_options:t()
}).
-type t() :: #rows{}.
-type failed() :: {error, hstreamdb:error()}.

-spec start(query | select | execute, hstreamdb:client(), hstreamdb:text(), hstreamdb:parameters(), hstreamdb:options()) ->
    {ok, t()} | failed().
start(Call, Client, Sql, Given, Options) ->
    Text = hstreamdb_term:text(Sql),
    {Parameters, Misplaced} = split_parameters(Text, hstreamdb_options:parameters(Given)),
    warn_of_charlists(Text, Parameters),
    case options(?OPTIONS, maps:merge(Misplaced, hstreamdb_options:to_map(Options))) of
        {ok, [Chosen, Codec, OnWarning, Owner, Timeout]} ->
            Limit = hstreamdb_append_options:deadline(Timeout),
            hstreamdb_handles:with_handle(Client, hstreamdb_append_options:time_left(Limit, default), fun(Open) ->
                TimeoutMs = hstreamdb_append_options:time_left(Limit, nil),
                Started = hstreamdb_nif:query(Open, Text, Parameters, Call, TimeoutMs),
                case hstreamdb_reply:call(Started, bound_ms(Call, Limit)) of
                    {ok, Handle} ->
                        _ = is_pid(Owner) andalso Call =/= execute andalso hstreamdb_nif:own_query(Handle, Owner),
                        Warn = given_or(OnWarning, fun log/1),
                        Absent = hstreamdb_absent:atom(Open),
                        Native = given_or(Chosen, native(Absent)),
                        {ok, #rows{handle = Handle, on_warning = Warn, native = Native, absent = Absent, codec = Codec, limit = Limit}};
                    {error, _} = Error ->
                        Error
                end
            end);
        {error, _} = Error ->
            hstreamdb_absent:in_error(Client, Error)
    end.

%% `execute' replies after its last row, and the client's timeouts do not limit a scan.
bound_ms(execute, Limit) -> hstreamdb_append_options:time_left(Limit, 16#FFFFFFFF);
bound_ms(_Call, Limit) -> hstreamdb_append_options:time_left(Limit, 0).

%% A client's option `native' follows from its atom for an absent value.
native(nil) -> elixir;
native(undefined) -> true.

given_or(undefined, Default) -> Default;
given_or(Value, _Default) -> Value.

%% An option may stand among the named parameters, unless the statement has a placeholder with its name.
split_parameters(Sql, Given) when is_map(Given), not is_map_key('__struct__', Given) ->
    IsOption = fun(Name, Value) -> (Name =:= native orelse is_valid(Name, Value)) andalso not has_placeholder(Sql, Name) end,
    Options = maps:filter(IsOption, maps:with(?OPTIONS, Given)),
    Rest = maps:without(maps:keys(Options), Given),
    case maps:keys(Rest) =:= [params] andalso not has_placeholder(Sql, params) of
        true -> {hstreamdb_options:parameters(maps:get(params, Rest)), Options};
        false when map_size(Rest) =:= 0, map_size(Options) > 0 -> {[], Options};
        false -> {Rest, Options}
    end;
split_parameters(_Sql, Given) ->
    {Given, #{}}.

has_placeholder(Sql, Name) -> re:run(Sql, ["[$:]\\Q", hstreamdb_term:text(Name), "\\E\\b"], [caseless, {capture, none}]) =:= match.

%% A charlist is sent as an array, which a `TEXT' column would store as `[116,101,97]'.
warn_of_charlists(Sql, Parameters) when is_map(Parameters) ->
    warn_of_charlists(Sql, maps:values(Parameters));
warn_of_charlists(Sql, [Value | Rest]) ->
    case Value =/= [] andalso io_lib:printable_list(Value) andalso not expects_array(Sql) of
        true ->
            Text = "a SQL parameter that looks like a string was sent as an array of numbers; pass text as a binary, or cast an array, as in $1::int[]",
            hstreamdb_once:warn(charlist, Text, []);
        false ->
            warn_of_charlists(Sql, Rest)
    end;
warn_of_charlists(_Sql, _Parameters) ->
    ok.

expects_array(Sql) -> re:run(Sql, "\\b(ANY|ALL|UNNEST)\\s*\\(|\\[\\]", [caseless, {capture, none}]) =:= match.

%% Collects the result of `execute'. Its statement has taken effect, and all its rows have arrived.
-spec outcome({ok, t()} | failed()) -> {ok, hstreamdb:outcome()} | failed().
outcome({ok, #rows{handle = Handle, native = Native} = Rows}) ->
    case collect(Rows#rows{limit = #{}}, []) of
        {ok, All} ->
            Count =
                case hstreamdb_nif:row_count(Handle) of
                    nil when Native =/= elixir -> undefined;
                    Other -> Other
                end,
            {ok, (maps:with([columns, warnings], info(Rows)))#{rows => All, row_count => Count}};
        Error ->
            in_error(Rows, applied(Error))
    end;
outcome(Error) ->
    Error.

applied({error, #{message := Message} = Error}) ->
    {error, Error#{message := <<"the statement has run, but its rows cannot be read: ", Message/binary>>, may_have_been_applied := true}}.

converted({ok, Rows}, elixir, undefined) -> {ok, hstreamdb_elixir:from_native(Rows)};
converted({ok, Rows}, Native, Codec) when Codec =/= undefined -> decoded(Rows, Native, Codec, []);
converted(Result, _Native, _Codec) -> Result.

decoded([Row | Rows], Native, Codec, Values) ->
    case hstreamdb_codec:decode_row(Codec, Native, Row) of
        {ok, Value} -> decoded(Rows, Native, Codec, [Value | Values]);
        {error, _} = Error -> Error
    end;
decoded([], _Native, _Codec, Values) ->
    {ok, lists:reverse(Values)}.

log(#{message := Message, reason := Reason, rows := Count}) ->
    ?LOG_WARNING("~ts", [Message], #{domain => [hstreamdb], reason => Reason, rows => Count}).

-spec read(t(), timeout()) -> {ok, [term()]} | eof | {error, hstreamdb:error()}.
read(Rows, Timeout) ->
    case read_or_warn(Rows, Timeout) of
        warnings -> read(Rows, Timeout);
        Read -> in_error(Rows, Read)
    end.

in_error(#rows{absent = Absent}, {error, _} = Error) -> hstreamdb_absent:convert(Absent, Error);
in_error(_Rows, Result) -> Result.

read_or_warn(#rows{handle = Handle, on_warning = OnWarning} = Rows, Timeout) ->
    %% The handle is used after the wait, so garbage collection cannot end the query during it.
    case hstreamdb_reply:read(fun(TimeoutMs) -> hstreamdb_nif:read_rows(Handle, TimeoutMs) end, Timeout) of
        warnings ->
            lists:foreach(OnWarning, hstreamdb_nif:take_warnings(Handle)),
            warnings;
        Read ->
            converted(Read, Rows#rows.native, Rows#rows.codec)
    end.

%% Collects the rows of a query that has started, and closes it.
-spec all({ok, t()} | {error, hstreamdb:error()}) -> {ok, [term()]} | {error, hstreamdb:error()}.
all({error, _} = Error) ->
    Error;
all({ok, #rows{handle = Handle} = Rows}) ->
    try hstreamdb_nif:check_finite(Handle) of
        ok -> in_error(Rows, collect(Rows, []));
        {error, _} = Error -> in_error(Rows, Error)
    after
        %% A server that does not respond must not extend the time limit.
        hstreamdb_reply:call_within(hstreamdb_nif:close_query(Handle), hstreamdb_append_options:time_left(Rows#rows.limit, infinity))
    end.

collect(Rows, Batches) ->
    Timeout = hstreamdb_append_options:time_left(Rows#rows.limit, infinity),
    case Timeout =/= 0 andalso read_or_warn(Rows, Timeout) of
        false -> hstreamdb_reply:failed(timeout, <<"the query did not end within timeout_ms, and was cancelled">>, false);
        warnings -> collect(Rows, Batches);
        {ok, Batch} -> collect(Rows, [Batch | Batches]);
        eof -> {ok, lists:append(lists:reverse(Batches))};
        {error, _} = Error -> Error
    end.

-spec info(t()) -> hstreamdb:rows_info().
info(#rows{handle = Handle}) ->
    {Columns, Warnings, Progress} = hstreamdb_nif:query_info(Handle),
    Info = #{columns => Columns, warnings => Warnings},
    case Progress of
        nil -> Info;
        {Records, Bytes, Total} -> Info#{progress => #{records => Records, bytes => Bytes, total_records => Total}}
    end.

-spec close(t()) -> ok | {error, hstreamdb:error()}.
close(#rows{handle = Handle} = Rows) -> in_error(Rows, hstreamdb_reply:call(hstreamdb_nif:close_query(Handle))).

-spec row(hstreamdb:received(), hstreamdb:options()) -> {ok, hstreamdb:row()} | {error, hstreamdb:error()}.
row(#{kind := Kind, payload := Payload} = Record, Options) ->
    case options([native], Options) of
        {ok, [Chosen]} ->
            Native = given_or(Chosen, maps:get(native, Record, true)),
            converted(hstreamdb_reply:call(hstreamdb_nif:payload_row(Payload, Kind =:= hrecord)), Native, undefined);
        {error, _} = Error ->
            Error
    end.

%% Returns the values of the named options, and refuses any other option.
options(Names, Options) ->
    {Values, Unknown} = hstreamdb_core:split_options(Names, Options),
    case {maps:keys(Unknown), [Name || {Name, Value} <- lists:zip(Names, Values), not is_valid(Name, Value)]} of
        {[], []} -> checked(hstreamdb_codec:check(proplists:get_value(codec, lists:zip(Names, Values)), decode), Values);
        {[], [Name | _]} -> hstreamdb_reply:invalid("the option ~0tp takes ~s", [Name, expected(Name)]);
        {[Name | _], _} -> hstreamdb_reply:invalid("unknown option ~0tp; the options are ~0tp", [Name, Names])
    end.

checked(ok, Values) -> {ok, Values};
checked(Error, _Values) -> Error.

is_valid(_Name, undefined) -> true;
is_valid(codec, _Value) -> true;
is_valid(timeout_ms, Value) -> Value =:= infinity orelse is_integer(Value) andalso Value > 0 andalso Value < 1 bsl 32;
is_valid(native, Value) -> Value =:= true orelse Value =:= elixir;
is_valid(on_warning, Value) -> is_function(Value, 1);
is_valid(owner, Value) -> is_pid(Value) andalso node(Value) =:= node().

expected(native) -> "true or elixir";
expected(timeout_ms) -> "a positive number of milliseconds, or infinity";
expected(on_warning) -> "a fun of one argument";
expected(owner) -> "a pid of this node".
