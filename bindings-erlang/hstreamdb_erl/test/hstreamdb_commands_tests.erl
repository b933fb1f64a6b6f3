%% Tests seeded random commands against a model of a stream's records and a subscription's unacknowledged records.
-module(hstreamdb_commands_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-export([run_with_faults/2]).

-define(COMMANDS, 60).

commands_test_() ->
    Seeds = hstreamdb_test_runner:seeds(5, 40, 200),
    {setup, fun hstreamdb_server:start/0, fun hstreamdb_server:stop/1, fun(Server) ->
        [{timeout, ?TEST_SECS, {"seed " ++ integer_to_list(Seed), fun() -> run(Server, Seed) end}} || Seed <- Seeds]
    end}.

run(Server, Seed) -> run(Server, Seed, 9).

%% Also kills and pauses the server. Returns the server that is running at the end.
run_with_faults(Server, Seed) -> run(Server, Seed, 11).

run(Server, Seed, Kinds) ->
    _ = rand:seed(exsss, Seed),
    {ok, Client} = hstreamdb:connect(hstreamdb_server:url(Server)),
    Name = hstreamdb_server:unique("random"),
    ok = hstreamdb:create_stream(Client, Name, #{shard_count => rand:uniform(3)}),
    ok = hstreamdb:create_subscription(Client, Name, Name, #{redeliver_on_disconnect => true, order => none}),
    {ok, Producer} = hstreamdb:producer(Client, Name, producer_options()),
    Model = #{
        server => Server,
        client => Client,
        name => Name,
        producer => Producer,
        consumer => none,
        next => 1,
        receipts => [],
        %% Payloads by key, newest first.
        appended => #{},
        acked => [],
        killed => false
    },
    End = lists:foldl(fun(_, Each) -> command(rand:uniform(Kinds), Each) end, Model, lists:seq(1, ?COMMANDS)),
    check(leave(settle(End))),
    ok = hstreamdb:close(Client),
    %% Only the server's output may be left in the mailbox.
    {messages, Left} = process_info(self(), messages),
    ?assertEqual([], [Message || Message <- Left, not is_port(element(1, Message))]),
    maps:get(server, End).

producer_options() ->
    #{batch_max_records => rand:uniform(20), flow_control_records => 30 + rand:uniform(100), compression => any([none, gzip, zstd])}.

any(Choices) -> lists:nth(rand:uniform(length(Choices)), Choices).

command(1, Model) -> append(fun sync/2, Model);
command(2, Model) -> append(fun async/2, Model);
command(3, Model) -> append(fun async/2, Model);
command(4, #{receipts := [_ | _] = Receipts} = Model) ->
    %% After a timeout, the receipt can be awaited again.
    Receipt = any(Receipts),
    case hstreamdb:await(Receipt, rand:uniform(3) - 1) of
        {ok, _} -> Model#{receipts := lists:delete(Receipt, Receipts)};
        {error, #{kind := timeout}} -> Model
    end;
command(5, #{producer := Producer} = Model) ->
    ok = hstreamdb:flush(Producer),
    Model;
command(6, #{client := Client, name := Name, producer := Producer} = Model) ->
    {ok, #{failed := 0, unresolved := 0}} = hstreamdb:close_producer(Producer),
    {ok, Next} = hstreamdb:producer(Client, Name, producer_options()),
    Model#{producer := Next};
command(7, Model) -> take(Model);
command(8, Model) -> take(Model);
command(9, Model) -> leave(Model);
command(10, #{server := Server} = Model) ->
    hstreamdb_server:signal(Server, "KILL"),
    Model#{server := hstreamdb_server:restart(Server), killed := true};
command(11, #{server := Server} = Model) ->
    %% The next commands may have to wait for it.
    hstreamdb_server:pause(Server, rand:uniform(100)),
    Model;
command(_, Model) -> Model.

append(How, #{next := Next, appended := Appended} = Model) ->
    Count = rand:uniform(40),
    Records = [{any([<<"a">>, <<"b">>, <<"c">>]), integer_to_binary(N)} || N <- lists:seq(Next, Next + Count - 1)],
    Keep = fun({Key, Payload}, All) -> maps:update_with(Key, fun(Each) -> [Payload | Each] end, [Payload], All) end,
    How(Records, Model#{next := Next + Count, appended := lists:foldl(Keep, Appended, Records)}).

sync(Records, #{producer := Producer} = Model) ->
    {ok, Ids} = hstreamdb:append_many(Producer, Records),
    ?assertEqual(length(Records), length(lists:usort(Ids))),
    Model.

async(Records, #{producer := Producer, receipts := Receipts} = Model) ->
    {ok, Receipt} = hstreamdb:append_async(Producer, Records),
    Model#{receipts := [Receipt | Receipts]}.

take(#{consumer := none, client := Client, name := Name} = Model) ->
    {ok, Consumer} = hstreamdb:subscribe(Client, Name, #{active => any([true, once, 3])}),
    Model#{consumer := Consumer};
take(#{consumer := Consumer, acked := Acked} = Model) ->
    ok = hstreamdb:set_active(Consumer, any([1, once, true, false, 5])),
    receive
        {hstreamdb_records, Consumer, #{records := Records} = Batch} ->
            Payloads = [{Key, Payload} || #{key := Key, payload := Payload} <- Records],
            case any([ack, ack, leave]) of
                ack ->
                    ok = hstreamdb:ack_batch(Batch),
                    Model#{acked := Payloads ++ Acked};
                leave ->
                    Model
            end
    after rand:uniform(20) -> Model
    end.

leave(#{consumer := none} = Model) ->
    Model;
leave(#{consumer := Consumer} = Model) ->
    {ok, #{clean := true}} = hstreamdb:unsubscribe(Consumer),
    ok = forget(Consumer),
    Model#{consumer := none}.

%% Batches in flight stay unacknowledged.
forget(Consumer) ->
    receive
        {hstreamdb_closed, Consumer, normal} -> ok;
        {hstreamdb_records, Consumer, _} -> forget(Consumer)
    after ?HANG_MS -> error(not_closed)
    end.

settle(#{receipts := Receipts, producer := Producer} = Model) ->
    [{ok, _} = hstreamdb:await(Receipt) || Receipt <- Receipts],
    ok = hstreamdb:flush(Producer),
    ?assertEqual(#{records => 0, bytes => 0}, hstreamdb:pending(Producer)),
    Model.

%% Every record is stored once, in order per key, and the subscription delivers exactly the unacknowledged ones. After a
%% kill, the server may also redeliver acknowledged records.
check(#{client := Client, name := Name, appended := Appended, acked := Acked, killed := IsKilled}) ->
    {ok, Reader} = hstreamdb:stream_reader(Client, Name, #{until => latest}),
    Stored = read_all(Reader),
    [?assertEqual({Key, lists:reverse(All)}, {Key, [P || {K, P} <- Stored, K =:= Key]}) || {Key, All} <- maps:to_list(Appended)],
    Missing = lists:usort(Stored) -- lists:usort(Acked),
    {ok, Consumer} = hstreamdb:subscribe(Client, Name, #{active => true}),
    Received = lists:usort(receive_all(Consumer, Missing, [])),
    ?assertEqual(Missing, Received -- (Received -- Missing)),
    ?assertEqual([], [Other || not IsKilled, Other <- Received -- Missing]),
    ?assertEqual([], Received -- Stored),
    {ok, #{clean := true}} = hstreamdb:unsubscribe(Consumer),
    forget(Consumer).

read_all(Reader) ->
    case hstreamdb:read(Reader, ?HANG_MS) of
        {ok, Records} -> [{Key, Payload} || #{key := Key, payload := Payload} <- Records] ++ read_all(Reader);
        eof -> []
    end.

receive_all(_Consumer, [], Received) ->
    Received;
receive_all(Consumer, Missing, Received) ->
    receive
        {hstreamdb_records, Consumer, #{records := Records} = Batch} ->
            ok = hstreamdb:ack_batch(Batch),
            Payloads = [{Key, Payload} || #{key := Key, payload := Payload} <- Records],
            receive_all(Consumer, Missing -- Payloads, Payloads ++ Received)
    after ?HANG_MS -> error({missing, Missing})
    end.
