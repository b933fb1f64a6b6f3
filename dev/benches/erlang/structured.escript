#!/usr/bin/env escript
%%! +sbwt none +sbwtdcpu none +sbwtdio none
%% Appends and consumes maps of six fields, as structured records and as JSON text, without and with validation:
%% escript structured.escript URL RECORDS.
%% It prints records per second and this VM's CPU microseconds per record for each workload, as JSON.
%% Scheduler busy-waiting is off, because it would count as the client's CPU use.
-mode(compile).

-include("measure.hrl").

%% Records per call, or calls per group of single appends.
-define(CALL, 500).
%% Groups of receipts that may be outstanding.
-define(WINDOW, 20).
%% Every record with a multiple of this id is compared in full.
-define(SAMPLE, 997).
-define(WARM_UP, 10000).
-define(WAIT_MS, 60000).

main([Url, Records]) ->
    Codecs = [{"", structured()}, {"json_", json()}, {"codec_", codec()}, {"library_", library()}],
    Count = list_to_integer(Records),
    {ok, Client} = hstreamdb:connect(Url),
    _ = works(Url, Client, Codecs, min(Count, ?WARM_UP)),
    Results = works(Url, Client, Codecs, Count),
    ok = hstreamdb:close(Client, ?WAIT_MS),
    io:format("{~s}~n", [lists:join(", ", [["\"", Name, "\": ", Figures] || {Name, Figures} <- Results])]);
main(_) ->
    fail("usage: escript structured.escript URL RECORDS").

structured() -> #{encode => fun(Fields) -> Fields end, decode => fun value/1, options => #{}, keys => binary}.

value(Record) ->
    {ok, Value} = hstreamdb:value(Record),
    Value.

json() ->
    {Encode, Decode} = json_library(),
    #{encode => Encode, decode => fun(#{payload := Payload}) -> Decode(Payload) end, options => #{}, keys => binary}.

codec() ->
    Schema = #{id => integer, user => string, item => string, price => float, quantity => integer, paid => boolean},
    #{encode => fun(Value) -> Value end, decode => fun value/1, options => #{codec => Schema}, keys => atom}.

%% The JSON libraries do not validate, so a clause does it, as in a hand-written decoder.
library() ->
    #{decode := Decode} = Json = json(),
    Json#{decode := fun(Record) -> validated(Decode(Record)) end, keys := atom}.

validated(#{<<"id">> := Id, <<"user">> := User, <<"item">> := Item, <<"price">> := Price, <<"quantity">> := Quantity, <<"paid">> := Paid}) when
    is_integer(Id), is_binary(User), is_binary(Item), is_number(Price), is_integer(Quantity), is_boolean(Paid)
->
    #{id => Id, user => User, item => Item, price => float(Price), quantity => Quantity, paid => Paid}.

%% Prefers jiffy, which is a NIF.
json_library() ->
    case {code:ensure_loaded(jiffy), code:ensure_loaded(json)} of
        {{module, _}, _} -> {fun jiffy:encode/1, fun(Text) -> jiffy:decode(Text, [return_maps]) end};
        {_, {module, _}} -> {fun(Fields) -> iolist_to_binary(json:encode(Fields)) end, fun json:decode/1};
        _ -> fail("no JSON library: install jiffy (Debian and Ubuntu: apt-get install erlang-jiffy), or use Erlang/OTP 27 or later")
    end.

fail(Message) ->
    io:format(standard_error, "structured.escript: ~s~n", [Message]),
    halt(1).

object(N) ->
    #{
        id => N,
        user => <<"user-", (integer_to_binary(N rem 1000))/binary>>,
        item => <<"item-", (integer_to_binary(N rem 50))/binary>>,
        price => N rem 10000 / 100 + 0.005,
        quantity => N rem 7 + 1,
        paid => N rem 2 =:= 0
    }.

works(Url, Client, Codecs, Count) ->
    %% A persistent term is outside the process heaps, so the benchmark's own data causes no garbage collection work.
    Calls = [[object(N) || N <- lists:seq(First, min(First + ?CALL, Count) - 1)] || First <- lists:seq(0, Count - 1, ?CALL)],
    persistent_term:put({calls, Count}, Calls),
    Results = [{Prefix ++ Name, Figures} || {Prefix, Codec} <- Codecs, {Name, Figures} <- work(Client, Codec, Count)],
    {NoReply, _Read} = round_trip(Client, without_replies(Url), structured(), Count),
    [{"append_no_reply", NoReply} | Results].

work(Client, #{encode := Encode} = Format, Count) ->
    Many = fun(Producer, Objects) -> [submit(Producer, [{<<>>, Encode(Object)} || Object <- Objects])] end,
    Singly = fun(Producer, Objects) ->
        [submit(Producer, [{User, Encode(Object)}]) || #{user := User} = Object <- Objects]
    end,
    {Appended, Read} = round_trip(Client, with_receipts(Client, Many, Format), Format, Count),
    %% The validating formats append only in calls.
    Single = [
        {"append_single", element(1, round_trip(Client, with_receipts(Client, Singly, Format), Format, Count))}
     || #{keys := binary} <- [Format]
    ],
    [{"append", Appended}, {"read", Read} | Single].

round_trip(Client, Append, #{options := Options} = Format, Count) ->
    Stream = "erlang-structured-" ++ integer_to_list(erlang:system_time()),
    ok = hstreamdb:create_stream(Client, Stream),
    ok = hstreamdb:create_subscription(Client, Stream, Stream),
    Appended = measure(Count, fun() -> Append(Stream, persistent_term:get({calls, Count})) end),
    Read = measure(Count, fun() ->
        {ok, Consumer} = hstreamdb:subscribe(Client, Stream, Options#{active => 2}),
        consume(Consumer, Format, 0, Count),
        {ok, #{clean := true}} = hstreamdb:unsubscribe(Consumer, ?WAIT_MS)
    end),
    ok = hstreamdb:delete_stream(Client, Stream, #{force => true}),
    {Appended, Read}.

with_receipts(Client, Submit, #{options := Options}) ->
    fun(Stream, Calls) ->
        {ok, Producer} = hstreamdb:producer(Client, Stream, Options),
        append(fun(Objects) -> Submit(Producer, Objects) end, Calls, []),
        {ok, #{unresolved := 0, failed := 0}} = hstreamdb:close_producer(Producer, ?WAIT_MS)
    end.

%% Only the upstream API appends without a reply. It never waits for capacity, so one record per window is awaited.
without_replies(Url) ->
    {ok, _} = application:ensure_all_started(hstreamdb_erl),
    Append = fun
        (#{id := Id, user := User} = Object) when Id rem (?WINDOW * ?CALL) =:= 0 ->
            {ok, _} = hstreamdb:append_flush(orders, {User, Object});
        (#{user := User} = Object) ->
            ok = hstreamdb:append(orders, {User, Object})
    end,
    fun(Stream, Calls) ->
        Options = #{stream => Stream, client_options => #{url => Url}, buffer_options => #{max_records => ?CALL}},
        ok = hstreamdb:start_producer(orders, Options),
        lists:foreach(fun(Objects) -> lists:foreach(Append, Objects) end, Calls),
        ok = hstreamdb:stop_producer(orders)
    end.

submit(Producer, Records) ->
    {ok, Receipt} = hstreamdb:append_async(Producer, Records),
    Receipt.

append(_Submit, [], []) ->
    ok;
append(Submit, Calls, [Oldest | Rest] = Groups) when Calls =:= []; length(Groups) > ?WINDOW ->
    lists:foreach(fun(Receipt) -> {ok, _} = hstreamdb:await(Receipt) end, Oldest),
    append(Submit, Calls, Rest);
append(Submit, [Objects | Calls], Groups) ->
    append(Submit, Calls, Groups ++ [Submit(Objects)]).

consume(_Consumer, _Format, Count, Count) ->
    ok;
consume(Consumer, Format, Next, Count) ->
    receive
        {hstreamdb_records, Consumer, #{records := Records} = Batch} ->
            After = check(Records, Format, Next),
            ok = hstreamdb:ack_batch(Batch),
            ok = hstreamdb:set_active(Consumer, 1),
            consume(Consumer, Format, After, Count)
    after ?WAIT_MS -> error({missing_records, Count - Next})
    end.

%% Checks that each record arrives once and in order.
check([], _Format, Next) ->
    Next;
check([Record | Records], #{decode := Decode, keys := Keys} = Format, Next) ->
    Fields = Decode(Record),
    Next = id(Keys, Fields),
    Next rem ?SAMPLE =/= 0 orelse (Fields = with_keys(Keys, object(Next))),
    check(Records, Format, Next + 1).

id(atom, #{id := Id}) -> Id;
id(binary, #{<<"id">> := Id}) -> Id.

with_keys(atom, Object) -> Object;
with_keys(binary, Object) -> maps:from_list([{atom_to_binary(Name), Value} || {Name, Value} <- maps:to_list(Object)]).
