%% @private Waiting for answers of the native functions, which come as `{hstreamdb, Reference, Answer}'. Nothing is left in
%% the mailbox of a process that stopped waiting.
-module(hstreamdb_reply).

-export([call/1, call/2, await/2, ignore/1, failed/3, mailbox/0]).

%% The core bounds every call. No process should wait without end for a message that a fault has swallowed.
-define(SPARE_MS, 300000).
%% Longest time that `receive' takes.
-define(MAX_TIMEOUT_MS, 16#FFFFFFFF).

-spec call(reference() | {error, hstreamdb:error()}) -> term().
call(Started) -> call(Started, 0).

%% @doc Waits for a call that ends by itself after `BoundMs' or what the client's options say.
-spec call(reference() | {error, hstreamdb:error()}, non_neg_integer()) -> term().
call(Reference, BoundMs) when is_reference(Reference) ->
    wait(Reference, min(BoundMs + ?SPARE_MS, ?MAX_TIMEOUT_MS));
call({error, _} = Error, _BoundMs) ->
    Error.

%% @doc Waits for an answer. After a timeout it can be waited for again.
-spec await(reference(), timeout()) -> term().
await(Reference, TimeoutMs) ->
    receive
        {hstreamdb, Reference, Answer} -> Answer
    after 0 ->
        case hstreamdb_nif:wait_again(Reference) of
            ok -> wait(Reference, TimeoutMs);
            delivered -> taken(Reference);
            {error, _} = Error -> Error
        end
    end.

%% It may have come at this moment.
taken(Reference) ->
    receive
        {hstreamdb, Reference, Answer} -> Answer
    after 0 -> failed(invalid_argument, <<"the answer was awaited already, or its process was another one">>, true)
    end.

%% @doc Does not wait for an answer at all.
-spec ignore(reference() | {error, hstreamdb:error()}) -> ok.
ignore(Reference) when is_reference(Reference) ->
    hstreamdb_nif:stop_waiting(Reference) orelse
        receive
            {hstreamdb, Reference, _} -> ok
        end,
    ok;
ignore({error, _}) ->
    ok.

wait(Reference, TimeoutMs) ->
    receive
        {hstreamdb, Reference, Answer} -> Answer
    after TimeoutMs ->
        case hstreamdb_nif:stop_waiting(Reference) of
            true ->
                failed(timeout, <<"no reply in time; the call may still be applied">>, true);
            false ->
                %% It was sent at this moment.
                receive
                    {hstreamdb, Reference, Answer} -> Answer
                end
        end
    end.

%% @doc An error of this side, in the form of those of the core.
-spec failed(atom(), binary(), boolean()) -> {error, hstreamdb:error()}.
failed(Kind, Message, Applied) ->
    {error, #{
        kind => Kind,
        message => Message,
        status => undefined,
        code => undefined,
        extra => undefined,
        node => undefined,
        retryable => false,
        may_have_been_applied => Applied
    }}.

%% @doc The messages of the calling process, which stay in its mailbox.
-spec mailbox() -> [term()].
mailbox() ->
    %% Without a receive, `process_info' leaves out the newest messages on OTP 25.
    Marker = self() ! make_ref(),
    receive
        Marker -> element(2, process_info(self(), messages))
    end.
