%% Tests delivery attempts: only records that reached the application count.
-module(hstreamdb_attempts_tests).

-behaviour(hstreamdb_consumer).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-export([init/1, handle_records/2]).

init(Function) -> {ok, Function}.

handle_records(Batch, Function) ->
    Function(Batch),
    {ok, Function}.

attempts_test_() ->
    {setup,
        fun() ->
            {ok, _} = application:ensure_all_started(hstreamdb_erl),
            %% Processes crash on purpose here.
            ok = logger:set_primary_config(level, none),
            hstreamdb_server:start()
        end,
        fun(Server) ->
            hstreamdb_server:stop(Server),
            ok = logger:set_primary_config(level, notice),
            application:stop(hstreamdb_erl)
        end,
        fun(Server) ->
            Url = hstreamdb_server:url(Server),
            [
                {timeout, ?TEST_SECS, {spawn, {Name, fun() -> Test(Url) end}}}
             || {Name, Test} <- [
                    {"a handler that crashes on one batch loses only that one", fun(U) -> crashes(U, 1, handler) end},
                    {"a handler that crashes on one record of a batch loses only that one", fun(U) ->
                        crashes(U, 10, handler)
                    end},
                    {"a process that crashes with a full mailbox loses only one record", fun(U) -> crashes(U, 1, messages) end},
                    {"batches that are left in the mailbox do not count", fun left_in_mailbox/1}
                ]
            ]
        end}.

%% A stream and a subscription with the payloads 1 to 10, in batches of `Size'.
queue(Url, Size, MaxDeliveries) ->
    [Name, Dead] = [hstreamdb_server:unique(Prefix) || Prefix <- ["attempts", "dead"]],
    {ok, Client} = hstreamdb:connect(Url),
    [ok = hstreamdb:create_stream(Client, Stream) || Stream <- [Name, Dead]],
    Options = #{max_deliveries => MaxDeliveries, dead_letter_stream => Dead},
    ok = hstreamdb:create_subscription(Client, Name, Name, Options),
    [
        {ok, _} = hstreamdb:append_many(Client, Name, [{"k", integer_to_binary(N)} || N <- lists:seq(First, First + Size - 1)])
     || First <- lists:seq(1, 10, Size)
    ],
    {Client, Name, Dead}.

numbers(#{records := Records}) -> [binary_to_integer(Payload) || #{payload := Payload} <- Records].

dead_letters(Client, Dead) ->
    {ok, Reader} = hstreamdb:stream_reader(Client, Dead, #{until => latest}),
    read_rest(Reader).

read_rest(Reader) ->
    case hstreamdb:read(Reader, ?HANG_MS) of
        {ok, Records} -> numbers(#{records => Records}) ++ read_rest(Reader);
        eof -> []
    end.

%% Runs a consumer until its process ends, and returns the reason.
consume(handler, Client, Name, Function) ->
    process_flag(trap_exit, true),
    Options = #{client => Client, subscription => Name, module => ?MODULE, argument => Function},
    %% Without a back-off, each next process begins with the batch that has ended the previous one.
    {ok, Process} = hstreamdb_consumer:start_link(Options#{on_crash => exit, options => #{nack_backoff_ms => 0}}),
    ended(Process);
consume(messages, Client, Name, Function) ->
    process_flag(trap_exit, true),
    ended(
        spawn_link(fun() ->
            {ok, _} = hstreamdb:subscribe(Client, Name, #{active => true}),
            take_messages(Function)
        end)
    ).

take_messages(Function) ->
    receive
        {hstreamdb_records, _, Batch} ->
            Function(Batch),
            _ = hstreamdb:ack_batch(Batch),
            take_messages(Function);
        {hstreamdb_closed, _, normal} ->
            ok
    end.

ended(Process) ->
    receive
        {'EXIT', Process, Reason} -> Reason
    after ?HANG_MS -> error(still_running)
    end.

handled() ->
    receive
        {handled, Numbers} -> Numbers ++ handled()
    after 0 -> []
    end.

crashes(Url, Size, Kind) ->
    {Client, Name, Dead} = queue(Url, Size, 3),
    Test = self(),
    Handle = fun(#{consumer := Consumer} = Batch) ->
        Numbers = numbers(Batch),
        lists:member(2, Numbers) andalso exit(on_purpose),
        Test ! {handled, Numbers},
        lists:member(10, Numbers) andalso hstreamdb:unsubscribe(Consumer)
    end,
    Reasons = [consume(Kind, Client, Name, Handle) || _ <- lists:seq(1, 4)],
    ?assertEqual([on_purpose, on_purpose, on_purpose, normal], Reasons),
    ?assertEqual([1 | lists:seq(3, 10)], handled()),
    ?assertEqual([2], dead_letters(Client, Dead)),
    ok = hstreamdb:close(Client).

left_in_mailbox(Url) ->
    {Client, Name, Dead} = queue(Url, 1, 1),
    Job = fun(Number) ->
        {ok, Consumer} = hstreamdb:subscribe(Client, Name, #{active => 2}),
        receive
            {hstreamdb_records, Consumer, Batch} ->
                ?assertEqual([Number], numbers(Batch)),
                ok = hstreamdb:ack_batch(Batch)
        after ?HANG_MS -> error(no_batch)
        end,
        hstreamdb_server:eventually(fun() ->
            [] =/= [Left || {hstreamdb_records, From, Left} <- hstreamdb_reply:mailbox(), From =:= Consumer]
        end),
        {ok, #{clean := true}} = hstreamdb:unsubscribe(Consumer)
    end,
    lists:foreach(Job, lists:seq(1, 5)),
    ?assertEqual([], dead_letters(Client, Dead)),
    ok = hstreamdb:close(Client).
