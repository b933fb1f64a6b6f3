%% Tests the messages, calls and casts of a consumer's process, and the functions that take its pid or name.
-module(hstreamdb_messages_tests).

-behaviour(hstreamdb_consumer).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-import(hstreamdb_queue, [new/2, append/2, finish/1, await/1]).

-export([init/1, handle_record/2, handle_info/2, handle_call/3, handle_cast/2]).

init(Test) ->
    self() ! open,
    {ok, {Test, 0}}.

handle_record(#{id := Id}, {Test, Count}) ->
    Test ! {record, {self(), Id}},
    receive
        finish -> {ok, {Test, Count + 1}}
    end.

handle_info(Message, {Test, _} = State) ->
    Test ! {info, Message},
    {noreply, State}.

handle_cast({add, More}, {Test, Count}) -> {noreply, {Test, Count + More}}.

handle_call(is_paused, _From, {_, Count} = State) -> {reply, {own_answer, Count}, State};
handle_call(pause, _From, State) -> {reply, {hstreamdb:pause(self()), hstreamdb:is_paused(self())}, State};
handle_call(stop, _From, State) -> {stop, {shutdown, asked}, stopping, State}.

messages_test_() ->
    hstreamdb_queue:suite([
        {"the module receives messages, calls and casts", fun(Url) -> callbacks(Url, 1) end},
        {"every worker receives messages and casts, and one a call", fun(Url) -> callbacks(Url, 3) end},
        {"functions take the pid or name of a busy consumer", fun by_process/1}
    ]).

start(#{client := Client, name := Name}, Concurrency) ->
    {ok, Process} = hstreamdb_consumer:start_link([
        {client, Client}, {subscription, Name}, {name, Name}, {module, ?MODULE}, {argument, self()}, {handler, [{concurrency, Concurrency}]}
    ]),
    Process.

callbacks(Url, Concurrency) ->
    process_flag(trap_exit, true),
    Queue = new(Url, #{}),
    Process = start(Queue, Concurrency),
    Each = lists:seq(1, Concurrency),
    [open = await(info) || _ <- Each],
    Process ! tick,
    [tick = await(info) || _ <- Each],
    gen_server:cast(Process, {add, 5}),
    ?assertEqual({own_answer, 5}, gen_server:call(Process, is_paused, ?HANG_MS)),
    ?assertEqual({ok, true}, gen_server:call(Process, pause, ?HANG_MS)),
    ?assert(hstreamdb:is_paused(Process)),
    ?assertEqual(stopping, gen_server:call(Process, stop, ?HANG_MS)),
    receive
        {'EXIT', Process, Reason} -> ?assertEqual({shutdown, asked}, Reason)
    end,
    hstreamdb_queue:assert_quiet(info),
    finish(Queue).

by_process(Url) ->
    #{name := Name} = Queue = new(Url, #{}),
    Process = start(Queue, 1),
    ?assertMatch({ok, #{subscription := Name}}, hstreamdb:consumer_info(Name)),
    append(Queue, [<<"a">>]),
    {Process, Id} = await(record),
    ok = hstreamdb:extend(Name, [Id]),
    ok = hstreamdb:reject(Process, [Id], "from outside"),
    ok = hstreamdb:flush_acks(Process),
    Process ! finish,
    ?assertEqual([{<<"a">>, <<"from outside">>}], hstreamdb_queue:dead_letters(Queue, 1)),
    ?assertMatch({error, #{kind := invalid_argument}}, hstreamdb:consumer_info(self())),
    Monitor = monitor(process, Process),
    ?assertMatch({ok, #{clean := true}}, hstreamdb:unsubscribe(Name)),
    receive
        {'DOWN', Monitor, process, Process, Reason} -> ?assertEqual(normal, Reason)
    end,
    finish(Queue).
