%% Tests the direct conversion of maps against the general one, and guards its cost with counts.
-module(hstreamdb_structured_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-define(RECORDS, 100).

seed() -> rand:seed(exsss, hd(hstreamdb_test_runner:seeds(1, 1, 1))).

pick(Choices) -> lists:nth(rand:uniform(length(Choices)), Choices).

some(Limit, Make) -> [Make() || _ <- lists:seq(1, rand:uniform(Limit + 1) - 1)].

text() -> unicode:characters_to_binary(some(pick([3, 200]), fun() -> pick("ab\"\0ü€") end)).

%% Returns a value, and the result of storing and decoding it.
value(Depth) ->
    Same = fun(Value) -> {Value, Value} end,
    case rand:uniform(if Depth > 0 -> 8; true -> 6 end) of
        1 -> pick([{nil, undefined}, {null, undefined}, Same(undefined), Same(true), Same(false)]);
        2 -> pick([{ok, <<"ok">>}, {'ü', <<"ü"/utf8>>}, {3.0, 3}, {1.0e19, 10000000000000000000}, Same(1.0e300)]);
        3 -> Same(pick([0, (1 bsl 53) - 1, 1 - (1 bsl 53), rand:uniform(1000) - 500]));
        4 -> Same(rand:uniform(1000) + 0.25);
        5 -> Same(text());
        6 -> pick([Same([]), Same(#{}), Same(<<>>)]);
        7 -> lists:unzip(some(4, fun() -> value(Depth - 1) end));
        8 -> object(Depth - 1)
    end.

object(Depth) ->
    Atom = fun() -> list_to_atom([pick("abéZ_") | integer_to_list(rand:uniform(200))]) end,
    Key = pick([Atom, fun text/0]),
    Fields = maps:from_list(some(pick([3, 3, 3, 50]), fun() -> {Key(), value(Depth)} end)),
    {
        maps:map(fun(_, {Value, _}) -> Value end, Fields),
        maps:from_list([{hstreamdb_term:text(Name), Stored} || {Name, {_, Stored}} <- maps:to_list(Fields)])
    }.

%% An integer key selects the general conversion.
encode_generally(Value) -> hstreamdb:hrecord_encode(#{1 => 0, value => Value}).

encode_directly(Value) -> hstreamdb:hrecord_encode(#{'1' => 0, value => Value}).

both_conversions_agree_test_() ->
    {timeout, ?TEST_SECS, fun() ->
        seed(),
        [
            begin
                {Value, Stored} = object(2),
                {ok, Payload} = encode_generally(Value),
                ?assertEqual({ok, Payload}, encode_directly(Value)),
                ?assertEqual({ok, #{<<"1">> => 0, <<"value">> => Stored}}, hstreamdb:hrecord_decode(Payload))
            end
         || _ <- lists:seq(1, 300)
        ]
    end}.

both_conversions_label_the_same_integers_test() ->
    [
        begin
            {ok, Payload} = Encode(Integer),
            Label = #{<<"$numberLong">> => integer_to_binary(Integer)},
            ?assertMatch({ok, #{<<"value">> := Label}}, hstreamdb:hrecord_decode(Payload))
        end
     || Encode <- [fun encode_generally/1, fun encode_directly/1], Integer <- [1 bsl 53, -(1 bsl 53)]
    ].

both_conversions_have_the_same_limits_test() ->
    Nest = fun(Wrap, Depth) -> lists:foldl(fun(_, Inner) -> Wrap(Inner) end, 1, lists:seq(1, Depth)) end,
    Deep = [Nest(Wrap, Depth) || Depth <- lists:seq(28, 33), Wrap <- [fun(X) -> [X] end, fun(X) -> #{a => X} end]],
    [
        ?assertEqual(encode_generally(Value), encode_directly(Value))
     || Value <- [(1 bsl 53) + 1, 1 bsl 64, 1 bsl 200, -0.0, <<1:3>>, <<255>>, '€', [1 | 2], {record_id, 1, 2, 3} | Deep]
    ].

order(N) -> #{id => N, user => <<"user">>, price => 0.5, paid => true}.

%% Counts the calls that leave the direct path: conversions in Erlang, and round trips through the runtime.
detours(Work) ->
    Functions = [{hstreamdb_term, record, 1}, {hstreamdb_reply, call, 1}],
    [{module, _} = code:ensure_loaded(Module) || {Module, _, _} <- Functions],
    [1 = erlang:trace_pattern(Function, true, [call_count]) || Function <- Functions],
    Work(),
    Counts = [element(2, erlang:trace_info(Function, call_count)) || Function <- Functions],
    [erlang:trace_pattern(Function, false, [call_count]) || Function <- Functions],
    lists:sum(Counts).

small_records_are_converted_in_the_calling_process_test() ->
    {ok, Payload} = hstreamdb_nif:hrecord_encode_small(order(1)),
    ?assertEqual(0, detours(fun() -> {ok, #{<<"id">> := 1}} = hstreamdb:hrecord_decode(Payload) end)).

large_records_leave_the_normal_scheduler_test() ->
    [
        begin
            ?assertEqual(busy, hstreamdb_nif:hrecord_encode_small(Fields)),
            {ok, Payload} = hstreamdb:hrecord_encode(Fields),
            ?assertEqual(busy, hstreamdb_nif:hrecord_decode_small(Payload, plain)),
            ?assertEqual({ok, Fields}, hstreamdb:hrecord_decode(Payload))
        end
     || Value <- [lists:seq(1, 1000), binary:copy(<<"x">>, 100000)], Fields <- [#{<<"a">> => Value}]
    ].

server_test_() ->
    {setup, fun hstreamdb_server:start/0, fun hstreamdb_server:stop/1, fun(Server) ->
        {ok, Client} = hstreamdb:connect(hstreamdb_server:url(Server)),
        [
            {timeout, ?TEST_SECS, {"maps and binaries share a call", fun() -> mixed(Client) end}},
            {timeout, ?TEST_SECS, {"the cost per record stays low", fun() -> costs(Client) end}}
        ]
    end}.

open(Client, Stream) ->
    ok = hstreamdb:create_stream(Client, Stream),
    {ok, Producer} = hstreamdb:producer(Client, Stream),
    {ok, Reader} = hstreamdb:single_shard_reader(Client, Stream, #{}),
    {Producer, Reader}.

read(_Reader, 0) ->
    [];
read(Reader, Count) ->
    {ok, Records} = hstreamdb:read(Reader, ?HANG_MS),
    Records ++ read(Reader, Count - length(Records)).

mixed(Client) ->
    seed(),
    {Producer, Reader} = open(Client, "mixed"),
    Record = fun() -> {pick([<<>>, <<"a">>, <<"b">>]), pick([text(), #{}, element(1, object(0))])} end,
    Stored = fun
        ({Key, Fields}) when is_map(Fields) -> {Key, hrecord, element(2, hstreamdb:hrecord_encode(Fields))};
        ({Key, Payload}) -> {Key, raw, Payload}
    end,
    [
        begin
            Records = [Record() || _ <- lists:seq(1, Count)],
            {ok, Ids} = hstreamdb:append_many(Producer, Records),
            Read = read(Reader, Count),
            ?assertEqual(Ids, [Id || #{id := Id} <- Read]),
            ?assertEqual(lists:map(Stored, Records), [{K, Kind, P} || #{key := K, kind := Kind, payload := P} <- Read])
        end
     || Count <- [1, 5, 100, 101, 500]
    ].

costs(Client) ->
    {Producer, Reader} = open(Client, "costs"),
    Records = [{<<"k">>, order(N)} || N <- lists:seq(1, ?RECORDS)],
    ?assertEqual(0, detours(fun() -> {ok, _} = hstreamdb:append_many(Producer, Records) end)),
    %% A single record needs no dirty scheduler.
    {ok, Receipt} = hstreamdb_nif:append(Producer, [hd(Records)], true),
    {ok, [_]} = hstreamdb:await(Receipt),
    %% A list cell, a map, an id and a payload of 59 bytes take 26 words. A map with its own keys takes 7 more.
    ?assertMatch(Words when Words < 28, erts_debug:size(read(Reader, ?RECORDS + 1)) / ?RECORDS),
    %% Without shared names, a row would take 3 more words for each of its four fields.
    {ok, #{rows := Rows}} = hstreamdb:execute(Client, "SELECT id, user, price, paid FROM costs"),
    ?assertMatch(Words when Words < 22, erts_debug:size(Rows) / ?RECORDS).
