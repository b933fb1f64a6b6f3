%% Tests the names, options and end of supervised processes.
-module(hstreamdb_process_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-import(hstreamdb_queue, [new/2, append/2, finish/1, await/1, read/3]).

-export([init/1, handle_record/2, handle_call/3, handle_info/2]).

init(Test) -> {ok, Test}.

handle_record(#{payload := Payload}, Test) ->
    Test ! {handled, Payload},
    {ok, Test}.

handle_call(who, _From, Test) -> {reply, self(), Test, hibernate}.

handle_info(rest, Test) ->
    {noreply, Test, hibernate};
handle_info(block, Test) ->
    Test ! {blocked, self()},
    receive
        crash -> error(on_purpose)
    end.

process_test_() ->
    hstreamdb_queue:suite([
        {"a consumer has the usual names, and may hibernate", fun names/1},
        {"workers that crash with calls in their mailboxes use no attempt", fun crashed/1},
        {"every form of close_ms flushes the records", fun close_ms/1},
        {"a consumer's process calls on_event", fun on_event/1}
    ]).

start(Queue, Options) -> hstreamdb_queue:start(Queue, Options#{module => ?MODULE}, self()).

names(Url) ->
    Queue = new(Url, #{}),
    [
        begin
            Process = start(Queue, #{name => Name}),
            Process ! rest,
            ?assertEqual(Process, gen_server:call(Address, who, ?HANG_MS)),
            ?assertMatch({ok, _}, hstreamdb:consumer_info(Name))
        end
     || {Name, Address} <- [{audit, audit}, {{local, a}, a}, {{global, b}, {global, b}}, {{via, global, c}, {global, c}}]
    ],
    finish(Queue).

crashed(Url) ->
    process_flag(trap_exit, true),
    Queue = new(Url, #{max_deliveries => 1, order => none}),
    Process = start(Queue, #{handler => #{concurrency => 2}, close_ms => infinity}),
    Process ! block,
    Workers = [await(blocked), await(blocked)],
    append(Queue, [<<"a">>, <<"b">>]),
    HasCall = fun(Worker) -> lists:any(fun(Message) -> is_call(Message) end, element(2, process_info(Worker, messages))) end,
    hstreamdb_server:eventually(fun() -> lists:all(HasCall, Workers) end),
    [Worker ! crash || Worker <- Workers],
    receive
        {'EXIT', Process, Reason} -> ?assertMatch({on_purpose, _}, Reason)
    after ?HANG_MS -> error(still_running)
    end,
    start(Queue, #{}),
    ?assertEqual([<<"a">>, <<"b">>], lists:sort([await(handled), await(handled)])),
    finish(Queue).

is_call({'$gen_cast', {hstreamdb_worker, {handle, _, _}}}) -> true;
is_call(_Message) -> false.

close_ms(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    [
        begin
            Options = #{name => Name, client => Client, stream => Name, close_ms => CloseMs, options => #{batch_max_age_ms => ?NEVER_MS}},
            {ok, Process} = hstreamdb_producer:start_link(Options),
            {ok, _} = hstreamdb:append_async(Name, {"k", "x"}),
            ok = gen_server:stop(Process)
        end
     || CloseMs <- [infinity, integer_to_binary(?HANG_MS), float(?HANG_MS), -1, soon]
    ],
    ?assertEqual(5, length(read(Queue, Name, 5))),
    finish(Queue).

on_event(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    Test = self(),
    start(Queue, #{options => #{on_event => fun(Event, _, _) -> Test ! {event, Event} end}}),
    ?assertMatch([hstreamdb, consumer, _], await(event)),
    ?assertError({wrong_option, on_batch}, hstreamdb:producer(Client, Name, #{on_batch => 1})),
    finish(Queue).
