%% @private Calls of the Rust core on native handles. The `hstreamdb' module resolves names and forwards to these; the
%% modules that `hstreamdb' itself calls use them directly.
-module(hstreamdb_core).

-include_lib("kernel/include/logger.hrl").
-include("hstreamdb.hrl").

-export([connect/2, close/2, manage/5, append_many/5, close_producer/2]).
-export([handle/1, split_options/2, enter_handler/3, leave_handler/0, is_handling/1, handled_task/0]).

%% The process dictionary key that holds the client, the consumer and the task while a handler runs.
-define(HANDLING, '$hstreamdb_handling').

-spec connect(hstreamdb:text(), hstreamdb:options()) -> {ok, hstreamdb:client()} | {error, hstreamdb:error()}.
connect(Url, Options) ->
    Own = [on_event, token_provider, name_resolver, tracing, native],
    {[Event, Token, Resolver, Tracing, Native], Rest} = split_options(Own, Options),
    is_boolean(Tracing) orelse Tracing =:= undefined orelse error({wrong_option, tracing}),
    lists:member(Native, [undefined, true, elixir]) orelse error({wrong_option, native, Native, "use true or elixir"}),
    Absent = hstreamdb_absent:from_options(Options),
    ok = hstreamdb_logs:show_domain(),
    Connected = hstreamdb_reply:call(
        hstreamdb_nif:connect(
            hstreamdb_term:text(Url),
            hstreamdb_term:options(Rest),
            hstreamdb_listener:answers(Token),
            hstreamdb_listener:answers(Resolver),
            hstreamdb_listener:events(client, Event, Absent),
            {Tracing =:= true, Native =:= elixir}
        )
    ),
    _ = [warn_of_erlang_values() || Native =:= undefined, {ok, _} <- [Connected]],
    hstreamdb_absent:convert(Absent, Connected).

%% Elixir's values cannot be the default while Elixir is running, because the caller may be an Erlang library.
warn_of_erlang_values() ->
    erlang:module_loaded(elixir) andalso
        ?LOG_WARNING(
            "this client returns Erlang's values, such as :undefined for NULL, which is truthy in Elixir; connect with "
            "HStreamDB.connect for nil, DateTime and Decimal, or with native: true to keep Erlang's",
            #{domain => [hstreamdb]}
        ).

-spec close(reference(), non_neg_integer()) -> ok | {error, hstreamdb:error()}.
close(Client, TimeoutMs) ->
    Closing = hstreamdb_nif:close(Client, TimeoutMs),
    case is_handling(Client) of
        true -> hstreamdb_reply:ignore(Closing);
        false -> hstreamdb_reply:call(Closing, TimeoutMs)
    end.

-spec append_many(reference(), hstreamdb:text(), [hstreamdb:record()], hstreamdb:options(), hstreamdb_append_options:t()) ->
    {ok, [#record_id{}]} | {error, hstreamdb:error()}.
append_many(Client, Stream, Records, Options, Call) ->
    Encoded = lists:map(fun hstreamdb_term:record/1, Records),
    {Annotations, TimeoutMs} = {hstreamdb_append_options:annotations(Call, Records), hstreamdb_append_options:time_left(Call, nil)},
    hstreamdb_reply:call(
        hstreamdb_nif:append_batch(Client, hstreamdb_term:text(Stream), Encoded, Annotations, hstreamdb_term:options(Options), TimeoutMs)
    ).

-spec close_producer(reference(), non_neg_integer()) -> {ok, map()} | {error, hstreamdb:error()}.
close_producer(Producer, TimeoutMs) ->
    case hstreamdb_reply:call(hstreamdb_nif:close_producer(Producer, TimeoutMs), TimeoutMs) of
        {unseen, Report, #{message := Message}} ->
            %% The caller logs it, because the VM may halt before the core's log lines are forwarded.
            ?LOG_ERROR("~ts", [Message], #{domain => [hstreamdb]}),
            {ok, Report};
        Closed ->
            Closed
    end.

%% Makes a management call. `Placed' holds the positional arguments. With the form `options', the options are one
%% argument; with `named', each is an argument.
-spec manage(reference(), atom(), [{atom(), term()}], options | named, hstreamdb:options()) -> term().
manage(Client, Name, Placed, Form, Options) ->
    {TotalMs, Named} = total_timeout(hstreamdb_term:options(Options)),
    Arguments =
        case Form of
            options -> [{options, Named} | Placed];
            named -> maps:to_list(Named) ++ Placed
        end,
    hstreamdb_reply:call(hstreamdb_nif:call(Client, Name, Arguments, TotalMs), TotalMs).

total_timeout(#{<<"total_timeout_ms">> := TotalMs} = Options) when is_integer(TotalMs), TotalMs > 0 ->
    {TotalMs, maps:remove(<<"total_timeout_ms">>, Options)};
total_timeout(Options) ->
    {0, Options}.

%% Splits the named Erlang-only options from those of the core.
-spec split_options([atom()], hstreamdb:options()) -> {[term()], map()}.
split_options(Names, MapOrList) ->
    Options = hstreamdb_options:to_map(MapOrList),
    Taken = [maps:get(Name, Options, maps:get(atom_to_binary(Name), Options, undefined)) || Name <- Names],
    Given = [
        case hstreamdb_term:is_nothing(Each) of
            true -> undefined;
            false -> Each
        end
     || Each <- Taken
    ],
    {Given, maps:without(Names ++ [atom_to_binary(Name) || Name <- Names], Options)}.

%% Records that the calling process runs a handler of this client and consumer.
-spec enter_handler(term(), hstreamdb:consumer(), {Task :: reference(), CloseMs :: non_neg_integer()}) -> ok.
enter_handler(Client, Consumer, Task) ->
    _ = put(?HANDLING, {Client, Consumer, Task}),
    ok.

-spec leave_handler() -> ok.
leave_handler() ->
    _ = erase(?HANDLING),
    ok.

%% Whether the calling process is running a handler of this client or consumer, and so must not wait for it.
-spec is_handling(term()) -> boolean().
is_handling(Handle) ->
    case get(?HANDLING) of
        {Client, Consumer, _Task} -> Handle =:= Client orelse Handle =:= Consumer;
        undefined -> false
    end.

%% Returns the consumer and the task of the handler that the calling process is running.
-spec handled_task() -> {hstreamdb:consumer(), {Task :: reference(), CloseMs :: non_neg_integer()}} | undefined.
handled_task() ->
    case get(?HANDLING) of
        {_Client, Consumer, Task} -> {Consumer, Task};
        undefined -> undefined
    end.

%% Resolves a handle, a client of the upstream API or a registered name.
-spec handle(hstreamdb:client() | hstreamdb:producer()) -> term().
handle(Handle) when is_reference(Handle) -> Handle;
handle(#{handle := Handle}) -> Handle;
handle(Name) -> hstreamdb_names:handle(Name).
