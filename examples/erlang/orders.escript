#!/usr/bin/env escript
%% An order service: writes an invoice for each order, until it receives SIGTERM.
-module(orders).
-mode(compile).
-behaviour(hstreamdb_consumer).
-export([main/1, init/1, handle_record/2]).

-define(ORDER, #{id => uuid, customer => string, quantity => integer, price => decimal, placed_at => timestamp}).
-define(INVOICE, #{order_id => uuid, quantity => integer, price => decimal, placed_at => timestamp}).

main([]) ->
    %% With tracing, each invoice continues the trace of its order.
    {ok, Client} = hstreamdb:connect(os:getenv("HSTREAM_URL", "hstream://127.0.0.1:6570"), #{tracing => true}),
    %% The queue retries a failed order. An invalid one becomes a dead letter at once.
    {ok, _} = hstreamdb:create_queue(Client, "shop_orders"),
    ok = hstreamdb:create_stream(Client, "shop_invoices"),

    %% An application would add hstreamdb_consumer:child_spec/1 to a supervisor instead.
    {ok, Consumer} = hstreamdb_consumer:start_link(#{
        client => Client,
        subscription => "shop_orders",
        module => ?MODULE,
        argument => Client,
        options => #{codec => ?ORDER}
    }),
    ok = hstreamdb:stop_on_signal(Consumer),
    timer:sleep(infinity).

init(Client) ->
    {ok, _Invoices} = hstreamdb:producer(Client, "shop_invoices", #{codec => ?INVOICE}).

handle_record(#{value := #{quantity := Quantity}}, Invoices) when Quantity =< 0 ->
    {reject, "the quantity must be positive", Invoices};
handle_record(#{value := #{id := Id, customer := Customer} = Order}, Invoices) ->
    Invoice = maps:with([quantity, price, placed_at], Order),
    {ok, _} = hstreamdb:append(Invoices, Customer, Invoice#{order_id => Id}),
    {ok, Invoices}.
