#!/usr/bin/env escript
%%! +sbwt none +sbwtdcpu none +sbwtdio none
%% Consumes a stream with an empty handler: escript workers.escript one_process|own_process URL STREAM RECORDS.
%% Scheduler busy-waiting is off, because it would count as the client's CPU use.
-module(workers).
-mode(compile).

-export([main/1, init/1, handle_record/2]).

-include("measure.hrl").

%% As in core-client/benches/jobs/mod.rs.
-define(WINDOW, 100000).
-define(RECORD_BYTES, 100).

main([Way, Url, Stream, Records]) ->
    Count = list_to_integer(Records),
    {ok, Client} = hstreamdb:connect(Url),
    Subscription = "erlang-" ++ integer_to_list(erlang:system_time()),
    ok = hstreamdb:create_subscription(Client, Subscription, Stream, #{max_unacked_records => ?WINDOW}),
    Seen = atomics:new(Count, []),
    Consumed = measure(Count, fun() ->
        {ok, Consumer} = hstreamdb_consumer:start_link(#{
            client => Client,
            subscription => Subscription,
            module => ?MODULE,
            argument => {self(), Seen, Count},
            own_process => Way =:= "own_process",
            handler => #{on_error => stop}
        }),
        receive
            complete -> {ok, #{clean := true, unsent_acks := 0}} = hstreamdb:unsubscribe(Consumer)
        end
    end),
    ok = hstreamdb:delete_subscription(Client, Subscription, #{force => true}),
    ok = hstreamdb:close(Client),
    io:format("{\"consume\": ~s}~n", [Consumed]).

init(Tally) -> {ok, Tally}.

%% Checks the length and number of each record that core-client/benches/workers.rs has appended.
handle_record(#{payload := <<Number:10/binary, _:(?RECORD_BYTES - 10)/binary>>}, {Caller, Seen, Left}) ->
    0 = atomics:exchange(Seen, binary_to_integer(Number) + 1, 1),
    Left =:= 1 andalso (Caller ! complete),
    {ok, {Caller, Seen, Left - 1}}.
