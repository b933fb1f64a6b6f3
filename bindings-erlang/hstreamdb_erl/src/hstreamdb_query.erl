%% @private Starts queries, reads their rows and reports their warnings.
-module(hstreamdb_query).

-include_lib("kernel/include/logger.hrl").

-export([start/5, execute/3, read/2, all/1, info/1, close/1, row/2]).
-export_type([t/0]).

-define(OPTIONS, [native, on_warning, owner]).

-record(rows, {handle :: reference(), on_warning :: fun((hstreamdb:query_warning()) -> term()), native :: term()}).
-type t() :: #rows{}.

-spec start(query | select, reference(), hstreamdb:text(), hstreamdb:parameters(), hstreamdb:options()) ->
    {ok, t()} | {error, hstreamdb:error()}.
start(Call, Client, Sql, Given, Options) ->
    Text = hstreamdb_term:text(Sql),
    {Parameters, Misplaced} = split_parameters(Text, hstreamdb_options:parameters(Given)),
    case options(?OPTIONS, maps:merge(Misplaced, hstreamdb_options:to_map(Options))) of
        {ok, [Native, OnWarning, Owner]} ->
            Started = hstreamdb_nif:query(Client, Text, Parameters, is_native(Native), Call =:= select),
            started(hstreamdb_reply:call(Started), OnWarning, Owner, Native);
        {error, _} = Error ->
            Error
    end.

%% An option may stand among the named parameters, unless the statement has a placeholder with its name.
split_parameters(Sql, Given) when is_map(Given), not is_map_key('__struct__', Given) ->
    IsOption = fun(Name, Value) ->
        is_valid(Name, Value) andalso re:run(Sql, ["[$:]", atom_to_list(Name), "\\b"], [caseless, {capture, none}]) =:= nomatch
    end,
    Options = maps:filter(IsOption, maps:with(?OPTIONS, Given)),
    case maps:without(maps:keys(Options), Given) of
        Rest when map_size(Rest) =:= 0, map_size(Options) > 0 -> {[], Options};
        Rest -> {Rest, Options}
    end;
split_parameters(_Sql, Given) ->
    {Given, #{}}.

%% Runs a statement. In place of the options, it also takes a list of positional parameters.
-spec execute(reference(), [{atom(), term()}], term()) -> {ok, [hstreamdb:row()]} | {error, hstreamdb:error()}.
execute(Client, Placed, Given) ->
    Options =
        case hstreamdb_options:parameters(Given) of
            [_ | _] = Positional -> #{params => Positional};
            Named -> Named
        end,
    {[Params, Native], Others} = hstreamdb_core:split_options([params, native], Options),
    Arguments = [{params, hstreamdb_options:parameters(Params)} || Params =/= undefined] ++ Placed,
    case options([native], #{native => Native}) of
        {ok, _} -> without_labels(hstreamdb_core:manage(Client, execute_query, Arguments, named, Others), Native);
        {error, _} = Error -> Error
    end.

without_labels({ok, Rows}, Native) when Native =:= true; Native =:= elixir ->
    Convert = fun(_Column, Stored) ->
        case hstreamdb_hrecord:read_back(Stored) of
            {ok, Value} -> hstreamdb_elixir:without_precision(Value);
            error -> Stored
        end
    end,
    converted({ok, [maps:map(Convert, Row) || Row <- Rows]}, Native);
without_labels(Result, _Native) ->
    Result.

started({error, _} = Error, _OnWarning, _Owner, _Native) ->
    Error;
started(Started, undefined, Owner, Native) ->
    started(Started, fun log/1, Owner, Native);
started({ok, Handle}, OnWarning, Owner, Native) ->
    _ = is_pid(Owner) andalso hstreamdb_nif:own_query(Handle, Owner),
    {ok, #rows{handle = Handle, on_warning = OnWarning, native = Native}}.

is_native(Native) -> Native =:= true orelse Native =:= elixir.

converted({ok, Rows}, elixir) -> {ok, hstreamdb_elixir:from_native(Rows)};
converted(Result, _Native) -> Result.

log(#{message := Message, reason := Reason, rows := Count}) ->
    ?LOG_WARNING("~ts", [Message], #{domain => [hstreamdb], reason => Reason, rows => Count}).

-spec read(t(), timeout()) -> {ok, [hstreamdb:row()]} | eof | {error, hstreamdb:error()}.
read(#rows{handle = Handle, on_warning = OnWarning} = Rows, Timeout) ->
    %% The handle is used after the wait, so garbage collection cannot end the query during it.
    case hstreamdb_reply:read(fun(TimeoutMs) -> hstreamdb_nif:read_rows(Handle, TimeoutMs) end, Timeout) of
        warnings ->
            lists:foreach(OnWarning, hstreamdb_nif:take_warnings(Handle)),
            read(Rows, Timeout);
        Read ->
            converted(Read, Rows#rows.native)
    end.

%% Collects the rows of a query that has started, and closes it.
-spec all({ok, t()} | {error, hstreamdb:error()}) -> {ok, [hstreamdb:row()]} | {error, hstreamdb:error()}.
all({error, _} = Error) ->
    Error;
all({ok, #rows{handle = Handle} = Rows}) ->
    try hstreamdb_nif:check_finite(Handle) of
        ok -> collect(Rows, []);
        {error, _} = Error -> Error
    after
        close(Rows)
    end.

collect(Rows, Batches) ->
    case read(Rows, infinity) of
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
close(#rows{handle = Handle}) -> hstreamdb_reply:call(hstreamdb_nif:close_query(Handle)).

-spec row(hstreamdb:received(), hstreamdb:options()) -> {ok, hstreamdb:row()} | {error, hstreamdb:error()}.
row(#{kind := Kind, payload := Payload}, Options) ->
    case options([native], Options) of
        {ok, [Native]} -> converted(hstreamdb_reply:call(hstreamdb_nif:payload_row(Payload, Kind =:= hrecord, is_native(Native))), Native);
        {error, _} = Error -> Error
    end.

%% Returns the values of the named options, and refuses any other option.
options(Names, Options) ->
    {Values, Unknown} = hstreamdb_core:split_options(Names, Options),
    case {maps:keys(Unknown), [Name || {Name, Value} <- lists:zip(Names, Values), not is_valid(Name, Value)]} of
        {[], []} -> {ok, Values};
        {[], [Name | _]} -> hstreamdb_reply:invalid("the option ~0tp takes ~s", [Name, expected(Name)]);
        {[Name | _], _} -> hstreamdb_reply:invalid("unknown option ~0tp; the options are ~0tp", [Name, Names])
    end.

is_valid(_Name, undefined) -> true;
is_valid(native, Value) -> is_boolean(Value) orelse Value =:= elixir;
is_valid(on_warning, Value) -> is_function(Value, 1);
is_valid(owner, Value) -> is_pid(Value) andalso node(Value) =:= node().

expected(native) -> "a boolean or elixir";
expected(on_warning) -> "a fun of one argument";
expected(owner) -> "a pid of this node".
