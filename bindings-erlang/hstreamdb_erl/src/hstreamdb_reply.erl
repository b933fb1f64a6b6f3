%% @private Waits for the replies of native functions, `{hstreamdb, Reference, Answer}'. A process that stops waiting is
%% left with no stray message.
-module(hstreamdb_reply).

-export([call/1, call/2, call_within/2, read/2, await/2, await/3, ignore/1, failed/3, invalid/2, mailbox/0]).

%% The core limits the duration of every call. This margin only guards against a reply that a bug has lost.
-define(SPARE_MS, 300000).
%% A reply that is being sent and has not arrived after this time was taken by an earlier wait.
-define(SENDING_MS, 60000).
%% The maximum timeout of `receive'.
-define(MAX_TIMEOUT_MS, 16#FFFFFFFF).
%% A read without a timeout is repeated at this interval, so that the read of an exited process ends.
-define(READ_INTERVAL_MS, 5000).

-spec call(reference() | {error, hstreamdb:error()}) -> term().
call(Started) -> call(Started, 0).

%% @doc Waits for a call that ends after `BoundMs' or the client's own timeouts.
-spec call(reference() | {error, hstreamdb:error()}, non_neg_integer()) -> term().
call(Reference, BoundMs) when is_reference(Reference) ->
    answer(wait(Reference, min(BoundMs + ?SPARE_MS, ?MAX_TIMEOUT_MS)), fun timed_out/0);
call({error, _} = Error, _BoundMs) ->
    Error.

%% @doc Like {@link call/1}, but stops waiting at the timeout. The call continues.
-spec call_within(reference() | {error, hstreamdb:error()}, timeout()) -> term().
call_within(Reference, TimeoutMs) when is_reference(Reference), is_integer(TimeoutMs) -> answer(wait(Reference, TimeoutMs), fun timed_out/0);
call_within(Started, _Timeout) -> call(Started).

%% @doc Runs a read that takes its timeout in milliseconds and loses nothing when it times out.
-spec read(fun((non_neg_integer()) -> reference() | {error, hstreamdb:error()}), timeout()) -> term().
read(Start, infinity) ->
    End = erlang:monotonic_time(millisecond) + ?READ_INTERVAL_MS,
    Read = read(Start, ?READ_INTERVAL_MS),
    case {Read, erlang:monotonic_time(millisecond)} of
        %% An earlier timeout is the reader's own. The margin allows for the difference between the two clocks.
        {{error, #{kind := timeout}}, Now} when Now >= End - 100 -> read(Start, infinity);
        _ -> Read
    end;
read(Start, TimeoutMs) ->
    call(Start(TimeoutMs), TimeoutMs).

%% @doc Waits for a reply. Can be called again after a timeout.
-spec await(reference(), timeout()) -> term().
await(Reference, TimeoutMs) -> await(Reference, TimeoutMs, fun timed_out/0).

%% @doc Like {@link await/2}. At the timeout, it returns the result of `TimedOut'.
-spec await(reference(), timeout(), fun(() -> term())) -> term().
await(Reference, TimeoutMs, TimedOut) -> answer(wait(Reference, TimeoutMs), TimedOut).

%% The reply has arrived before the wait began.
taken(Reference) ->
    receive
        {hstreamdb, Reference, Answer} -> Answer
    after 0 -> failed(invalid_argument, <<"the answer was awaited already, or it was sent to another process">>, true)
    end.

%% @doc Discards the reply.
-spec ignore(reference() | {error, hstreamdb:error()}) -> ok.
ignore(Reference) when is_reference(Reference) ->
    hstreamdb_nif:stop_waiting(Reference) orelse
        receive
            {hstreamdb, Reference, _} -> ok
        end,
    ok;
ignore({error, _}) ->
    ok.

timed_out() -> failed(timeout, <<"no reply in time; the call may still be applied">>, true).

answer({?MODULE, timeout}, TimedOut) -> TimedOut();
answer(Answer, _TimedOut) -> Answer.

%% A `receive' for a reference from `make_ref' skips the messages that were in the mailbox before. The call's own reference
%% comes from the NIF, and would make every call scan them.
wait(Reference, TimeoutMs) ->
    Mark = make_ref(),
    case hstreamdb_nif:wait_again(Reference, Mark) of
        ok ->
            receive
                {hstreamdb, Mark, Answer} -> Answer
            after TimeoutMs ->
                case hstreamdb_nif:stop_waiting(Reference) of
                    true ->
                        {?MODULE, timeout};
                    false ->
                        %% The reply is already being sent.
                        receive
                            {hstreamdb, Mark, Answer} -> Answer
                        end
                end
            end;
        sending ->
            receive
                {hstreamdb, Reference, Answer} -> Answer
            after ?SENDING_MS -> taken(Reference)
            end;
        delivered ->
            taken(Reference);
        {error, _} = Error ->
            Error
    end.

%% @doc Builds an error in the core's format.
-spec failed(atom(), binary(), boolean()) -> {error, hstreamdb:error()}.
failed(Kind, Message, Applied) ->
    {error, #{
        kind => Kind,
        message => Message,
        status => undefined,
        code => undefined,
        sqlstate => undefined,
        position => undefined,
        extra => undefined,
        node => undefined,
        retryable => false,
        may_have_been_applied => Applied
    }}.

%% @doc Builds an error of the kind `invalid_argument'.
-spec invalid(io:format(), [term()]) -> {error, hstreamdb:error()}.
invalid(Format, Arguments) ->
    failed(invalid_argument, unicode:characters_to_binary(io_lib:format(Format, Arguments)), false).

%% @doc Returns the calling process's messages without removing them.
-spec mailbox() -> [term()].
mailbox() ->
    %% Without a receive, `process_info' leaves out the newest messages on OTP 25.
    Marker = self() ! make_ref(),
    receive
        Marker -> element(2, process_info(self(), messages))
    end.
