#!/usr/bin/env escript
%% Handles the first five orders through a subscription. Run produce.escript first.
-module(consume).
-mode(compile).
-behaviour(hstreamdb_consumer).
-export([main/1, init/1, handle_record/2]).

-define(STREAM, "example_orders").
-define(SUBSCRIPTION, "example_billing").
-define(LAST_ORDER, 5).

main([]) ->
    {ok, Client} = hstreamdb:connect(os:getenv("HSTREAM_URL", "hstream://127.0.0.1:6570")),
    %% A subscription remembers its acknowledgements. Recreate it so that every run starts at the first order.
    case hstreamdb:subscription_exists(Client, ?SUBSCRIPTION) of
        {ok, true} -> ok = hstreamdb:delete_subscription(Client, ?SUBSCRIPTION, #{force => true});
        {ok, false} -> ok
    end,
    ok = hstreamdb:create_subscription(Client, ?SUBSCRIPTION, ?STREAM),

    %% An application would add hstreamdb_consumer:child_spec/1 to a supervisor instead.
    process_flag(trap_exit, true),
    {ok, Pid} = hstreamdb_consumer:start_link(#{client => Client, subscription => ?SUBSCRIPTION, module => ?MODULE}),
    receive
        {'EXIT', Pid, Reason} -> normal = Reason
    end,
    ok = hstreamdb:close(Client).

init(_Argument) -> {ok, no_state}.

%% The consumer acknowledges each record when the handler returns {ok, State}.
handle_record(#{key := Customer} = Record, State) ->
    {ok, #{<<"number">> := Number, <<"item">> := Item, <<"quantity">> := Quantity}} = hstreamdb:value(Record),
    io:format("billing ~ts for ~b ~ts~n", [Customer, Quantity, Item]),
    case Number of
        ?LAST_ORDER -> {ok, _} = hstreamdb:unsubscribe(self());
        _ -> ok
    end,
    {ok, State}.
