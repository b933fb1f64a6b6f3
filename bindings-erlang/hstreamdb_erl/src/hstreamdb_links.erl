%% @private Tells the processes that a handler call has linked to from those that its module depends on.
%%
%% A link belongs to the call that made it if the process ends during that call, or if the call fails. Its exit does not
%% end the handler's process, unless the module still refers to it.
-module(hstreamdb_links).

-include_lib("kernel/include/logger.hrl").

-export([begin_call/0, end_call/1, mark_reported/1, is_of_call/1, is_fatal/3]).

%% The process dictionary keys of the links from before the current call, and of those that belong to calls.
-define(BEFORE, '$hstreamdb_links_before').
-define(OF_CALLS, '$hstreamdb_links_of_calls').
%% The exit message of a process can arrive after its `DOWN' message.
-define(EXIT_WAIT_MS, 1000).

-type peer() :: pid() | port().

-spec begin_call() -> ok.
begin_call() ->
    _ = put(?BEFORE, peers()),
    ok.

%% Returns the reasons of the failed processes that the call has linked to. A call that has succeeded may shut one down.
-spec end_call(HasFailed :: boolean()) -> [term()].
end_call(HasFailed) ->
    case {erase(?BEFORE), peers()} of
        {Same, Same} ->
            [];
        {Before, Peers} ->
            {Ended, Living} = lists:partition(fun has_ended/1, lists:usort(Peers) -- Before),
            Reasons = [Reason || Peer <- Ended, Reason <- exit_reasons(Peer, ?EXIT_WAIT_MS), HasFailed orelse not is_shutdown(Reason)],
            Own = Ended ++ [Peer || HasFailed orelse Reasons =/= [], Peer <- Living, is_linked(Peer) orelse has_ended(Peer)],
            _ = put(?OF_CALLS, maps:merge(maps:with(Peers, of_calls()), maps:from_keys(Own, unreported))),
            Reasons
    end.

is_shutdown({shutdown, _}) -> true;
is_shutdown(Reason) -> Reason =:= shutdown.

exit_reasons(Peer, WaitMs) ->
    case WaitMs > 0 andalso is_linked(Peer) of
        true -> receive after 1 -> exit_reasons(Peer, WaitMs - 1) end;
        false -> [Reason || {'EXIT', From, Reason} <- hstreamdb_reply:mailbox(), From =:= Peer, Reason =/= normal]
    end.

%% Notes the exits that are part of the reason of a failed call, so that they are not logged again.
-spec mark_reported(term()) -> ok.
mark_reported(Reason) ->
    OfCalls = of_calls(),
    Peers = [Peer || {'EXIT', Peer, Cause} <- hstreamdb_reply:mailbox(), is_map_key(Peer, OfCalls), refers_to(Cause, Reason)],
    _ = put(?OF_CALLS, maps:merge(OfCalls, maps:from_keys(Peers, reported))),
    ok.

%% Whether the sender of an exit message belongs to the current call or to an earlier one.
-spec is_of_call(term()) -> boolean().
is_of_call(Peer) ->
    Before = get(?BEFORE),
    is_map_key(Peer, of_calls()) orelse (is_list(Before) andalso not lists:member(Peer, Before) andalso has_ended(Peer)).

%% Handles an exit message, and returns whether it ends the process. `State' is that of the module.
-spec is_fatal(peer(), Reason :: term(), State :: term()) -> boolean().
is_fatal(Peer, Reason, State) ->
    OfCalls = of_calls(),
    _ = put(?OF_CALLS, maps:remove(Peer, OfCalls)),
    case Reason =/= normal andalso is_map_key(Peer, OfCalls) andalso not refers_to(Peer, [State | get()]) of
        true when map_get(Peer, OfCalls) =:= reported ->
            false;
        true ->
            Text = hstreamdb_term:reason(Reason),
            ?LOG_WARNING("~p, which a handler call had linked to, has exited with ~ts", [Peer, Text]),
            false;
        false ->
            Reason =/= normal
    end.

of_calls() ->
    case get(?OF_CALLS) of
        undefined -> #{};
        Peers -> Peers
    end.

%% An exit message replaces its link.
peers() ->
    [{links, Links}, {messages, Messages}] = process_info(self(), [links, messages]),
    [Peer || {'EXIT', Peer, _} <- Messages] ++ Links.

%% A living process can send an exit signal too.
has_ended(Peer) when is_pid(Peer), node(Peer) =:= node() -> not is_process_alive(Peer);
has_ended(Peer) -> not is_linked(Peer).

is_linked(Peer) -> lists:member(Peer, element(2, process_info(self(), links))).

refers_to(Peer, Peer) -> true;
refers_to(Peer, [First | Rest]) -> refers_to(Peer, First) orelse refers_to(Peer, Rest);
refers_to(Peer, Term) when is_tuple(Term) -> refers_to(Peer, tuple_to_list(Term));
refers_to(Peer, Term) when is_map(Term) -> refers_to(Peer, maps:to_list(Term));
refers_to(Peer, Term) when is_function(Term) -> refers_to(Peer, erlang:fun_info(Term, env));
refers_to(_Peer, _Term) -> false.
