%% @private Retries with back-off when a supervised process cannot open its handle, and logs the reason.
%%
%% A missing stream must not crash the process. Its supervisor would soon exceed the restart limit and stop all its
%% other children. An error that no wait can cure does end the process.
-module(hstreamdb_retry).

-include_lib("kernel/include/logger.hrl").

-export([new/0, attempt/1, open/4, failed/3]).
-export_type([t/0, when_refused/0]).

%% The next back-off, and the kind and time of the last logged error.
-opaque t() :: {BackoffMs :: pos_integer(), {atom(), integer()} | undefined}.
%% The response to a non-retryable error. `wait' stops after an invalid argument, and `always_wait' does not.
-type when_refused() :: wait | stop | always_wait.
%% After `again', the calling process receives `{hstreamdb_retry, open}' when the back-off has elapsed.
-type decision() :: {again, t(), hstreamdb:error()} | {stop, hstreamdb:error()}.

-define(INITIAL_BACKOFF_MS, 50).
-define(MAX_BACKOFF_MS, 1000).
%% Minimum interval between log messages for the same kind of error.
-define(LOG_EVERY_MS, 60000).
%% The files of these options may appear later.
-define(FILE_OPTIONS, [<<"tls_ca_path">>, <<"tls_cert_path">>, <<"tls_key_path">>]).

-spec new() -> t().
new() -> {?INITIAL_BACKOFF_MS, undefined}.

%% @doc Calls a function that opens a handle. An exception, for example from an invalid option, becomes an error.
-spec attempt(fun(() -> {ok, Opened} | {error, hstreamdb:error()})) -> {ok, Opened} | {error, hstreamdb:error()}.
attempt(Open) ->
    try
        Open()
    catch
        error:{wrong_option, Name} ->
            hstreamdb_reply:invalid("the option ~ts has a value of a wrong kind", [Name]);
        Class:Reason ->
            hstreamdb_reply:invalid("the options cannot be used: ~0tp:~0tp", [Class, hstreamdb_secret:outline(Reason)])
    end.

%% @doc Opens a handle with a client. It also returns the client's handle, and a monitor if that has a process.
-spec open(hstreamdb:client() | none, fun((term()) -> {ok, Opened} | {error, hstreamdb:error()}), when_refused(), t()) ->
    {ok, Opened, {Client :: term(), Monitor :: reference() | none}} | decision().
open(Client, Open, WhenRefused, Retry) ->
    case hstreamdb_names:holder(Client) of
        undefined ->
            Text = unicode:characters_to_binary(io_lib:format("the client ~0tp is not connected", [Client])),
            {error, Error} = hstreamdb_reply:failed(no_client, Text, false),
            failed(Error, WhenRefused, Retry);
        {Handle, Process} ->
            case attempt(fun() -> Open(Handle) end) of
                {ok, Opened} -> {ok, Opened, {Handle, hstreamdb_names:watch(Process)}};
                %% No process will replace this client.
                {error, #{kind := closed} = Error} when Process =:= none, Handle =/= none -> stop(Error);
                {error, Error} -> failed(Error, WhenRefused, Retry)
            end
    end.

%% @doc Decides whether to retry.
-spec failed(hstreamdb:error(), when_refused(), t()) -> decision().
failed(Error, WhenRefused, {BackoffMs, Logged}) ->
    case ends(WhenRefused, Error) of
        true ->
            stop(Error);
        false ->
            _ = erlang:send_after(BackoffMs, self(), {?MODULE, open}),
            {again, {min(2 * BackoffMs, ?MAX_BACKOFF_MS), log(Error, BackoffMs, Logged)}, Error}
    end.

ends(stop, Error) -> is_refusal(Error);
ends(wait, #{kind := invalid_argument} = Error) -> not lists:member(maps:get(resource, Error, none), ?FILE_OPTIONS);
ends(_WhenRefused, _Error) -> false.

stop(#{message := Message} = Error) ->
    ?LOG_ERROR("~ts; the process ends", [Message], #{domain => [hstreamdb]}),
    {stop, Error}.

is_refusal(#{kind := Kind, retryable := Retryable}) ->
    not (Retryable orelse lists:member(Kind, [closed, no_client, timeout, outcome_unknown])).

%% Stay quiet at first: during start-up, a sibling may be about to connect the client or create the stream.
log(#{kind := Kind}, BackoffMs, Logged) when (Kind =:= no_client orelse Kind =:= not_found), BackoffMs < ?MAX_BACKOFF_MS ->
    Logged;
log(#{kind := Kind, message := Message} = Error, _PauseMs, Logged) ->
    Now = erlang:monotonic_time(millisecond),
    case Logged of
        {Kind, At} when Now - At < ?LOG_EVERY_MS ->
            Logged;
        _ ->
            Level =
                case is_refusal(Error) of
                    true -> error;
                    false -> warning
                end,
            ?LOG(Level, "~ts; trying again until it works", [Message], #{domain => [hstreamdb]}),
            {Kind, Now}
    end.
