%% @private Retries with back-off when a supervised process cannot open its handle, and logs the reason.
%%
%% A missing stream must not crash the process. Its supervisor would soon exceed the restart limit and stop all its
%% other children.
-module(hstreamdb_retry).

-include_lib("kernel/include/logger.hrl").

-export([new/0, attempt/1, no_client/1, failed/3]).
-export_type([t/0, when_refused/0]).

%% The next back-off, and the kind and time of the last logged error.
-opaque t() :: {BackoffMs :: pos_integer(), {atom(), integer()} | undefined}.
%% The response to a non-retryable error.
-type when_refused() :: wait | stop.

-define(INITIAL_BACKOFF_MS, 50).
-define(MAX_BACKOFF_MS, 1000).
%% Minimum interval between log messages for the same kind of error.
-define(LOG_EVERY_MS, 60000).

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

%% @doc Returns the error for a client name that has no handle.
-spec no_client(hstreamdb_names:name()) -> {error, hstreamdb:error()}.
no_client(Name) ->
    Text = io_lib:format("the client ~0tp is not connected", [Name]),
    hstreamdb_reply:failed(no_client, unicode:characters_to_binary(Text), false).

%% @doc Decides whether to retry. After `again', the calling process receives `open' when the back-off has elapsed.
-spec failed(hstreamdb:error(), when_refused(), t()) -> {again, t()} | stop.
failed(Error, WhenRefused, {BackoffMs, Logged}) ->
    case WhenRefused =:= stop andalso is_refusal(Error) of
        true ->
            ?LOG_ERROR("~ts; the process ends", [maps:get(message, Error)]),
            stop;
        false ->
            _ = erlang:send_after(BackoffMs, self(), open),
            {again, {min(2 * BackoffMs, ?MAX_BACKOFF_MS), log(Error, BackoffMs, Logged)}}
    end.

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
            ?LOG(Level, "~ts; trying again until it works", [Message]),
            {Kind, Now}
    end.
