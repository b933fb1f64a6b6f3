%% Tests the modules for Elixir.
-module(hstreamdb_elixir_api_tests).

-include_lib("eunit/include/eunit.hrl").

-define(API, 'Elixir.HStreamDB').

elixir_test_() ->
    hstreamdb_queue:suite([
        {"records and rows have nil, and keys may be integers", fun values/1},
        {"a function handles records", fun handler/1}
    ]).

values(Url) ->
    {ok, Client} = ?API:connect(Url, [{total_timeout_ms, 60000}]),
    ok = ?API:create_stream(Client, <<"values">>),
    {ok, Producer} = ?API:producer(Client, <<"values">>),
    {ok, _} = ?API:append(Client, <<"values">>, #{n => 1, note => nil}, [{key, 65}]),
    {ok, _} = ?API:append(Producer, #{n => 2}, [{key, nil}]),
    {ok, [_, _]} = ?API:append_many(Client, <<"values">>, [#{n => 3}, #{n => 4}]),
    {ok, [_]} = ?API:append_many(Producer, [{7, #{n => 5}}]),
    {ok, Reader} = ?API:stream_reader(Client, <<"values">>, [{until, latest}]),
    {done, Read} = (?API:records(Reader))({cont, []}, fun(#{key := Key} = Record, All) ->
        {cont, All ++ [{Key, ?API:'value!'(Record)}]}
    end),
    Keyless = [{<<>>, #{<<"n">> => N}} || N <- [2, 3, 4]],
    ?assertEqual([{<<"65">>, #{<<"n">> => 1, <<"note">> => nil}} | Keyless] ++ [{<<"7">>, #{<<"n">> => 5}}], Read),
    ?assertMatch({ok, #{rows := [#{<<"x">> := nil}]}}, ?API:execute(Client, <<"SELECT $1 AS x">>, [nil])),
    ok = ?API:close(Client).

handler(Url) ->
    #{client := Client, name := Name} = Queue = hstreamdb_queue:new(Url, #{max_deliveries => 1}),
    Test = self(),
    Results = #{<<"a">> => ok, <<"b">> => {ok, 1}, <<"c">> => {reject, <<"no">>}, <<"d">> => nil, <<"e">> => ok},
    Handler = fun(#{payload := Payload}) ->
        Test ! {handled, Payload},
        maps:get(Payload, Results)
    end,
    ok = hstreamdb_queue:append(Queue, lists:sort(maps:keys(Results))),
    Options = [{client, Client}, {subscription, Name}, {handle_record, Handler}],
    #{start := {Module, Function, Arguments}} = 'Elixir.HStreamDB.Consumer':child_spec(Options),
    {ok, Consumer} = apply(Module, Function, Arguments),
    ?assertEqual(lists:sort(maps:keys(Results)), [hstreamdb_queue:await(handled) || _ <- maps:keys(Results)]),
    ?assertMatch([{<<"c">>, <<"no">>}, {<<"d">>, _}], hstreamdb_queue:dead_letters(Queue, 2)),
    ok = gen_server:stop(Consumer),
    hstreamdb_queue:finish(Queue).
