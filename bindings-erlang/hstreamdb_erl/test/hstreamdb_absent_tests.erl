%% Tests the atom for an absent value.
-module(hstreamdb_absent_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-import(hstreamdb_queue, [append/2, await/1, finish/1, read/3]).

-define(ELIXIR, #{native => elixir}).
-define(ERROR(Kind), {error, #{kind := Kind, sqlstate := nil, position := nil}}).

absent_test_() ->
    hstreamdb_queue:suite([
        {"it needs Elixir's values", fun chosen/1},
        {"a loop over pages ends at nil", fun paged/1},
        {"the handles of a client have its atom", fun handles/1},
        {"events and the end of a consumer have it", fun events/1},
        {"names have it before their client has connected", fun names/1}
    ]).

chosen(Url) ->
    Absent = fun(Options) ->
        {ok, Client} = hstreamdb:connect(Url, Options),
        {error, #{position := Atom}} = hstreamdb:get_stream(Client, "missing"),
        ok = hstreamdb:close(Client),
        Atom
    end,
    ?assertEqual(nil, Absent(?ELIXIR)),
    ?assertEqual(undefined, Absent(#{})),
    ?assertEqual(undefined, Absent(#{native => true})),
    ?assertMatch(?ERROR(invalid_argument), hstreamdb:connect("no url", ?ELIXIR)),
    ?assertMatch(?ERROR(invalid_argument), hstreamdb:connect(Url, ?ELIXIR#{elixir_nil => false})),
    ?assertError({wrong_option, native, false, _}, hstreamdb:connect(Url, #{native => false})).

paged(Url) ->
    #{client := Client, name := Name} = Queue = hstreamdb_queue:jobs(Url, ?ELIXIR),
    append(Queue, [<<"a">>, <<"b">>, <<"c">>]),
    ?assertMatch([#{worker := nil, due_ms := nil}, _, _], jobs(Client, Name, nil)),
    finish(Queue).

jobs(Client, Name, Cursor) ->
    case hstreamdb:list_jobs(Client, Name, #{cursor => Cursor, limit => 2}) of
        {ok, #{jobs := Jobs, next_cursor := nil}} -> Jobs;
        {ok, #{jobs := Jobs, next_cursor := <<_/binary>> = Next}} -> Jobs ++ jobs(Client, Name, Next)
    end.

handles(Url) ->
    #{client := Client, name := Name} = Queue = hstreamdb_queue:new(Url, ?ELIXIR, #{}),
    {ok, Producer} = hstreamdb:producer(Client, Name, #{name => importer, batch_max_age_ms => ?NEVER_MS}),
    ?assertEqual(nil, hstreamdb:last_sequence(Producer)),
    {ok, Receipt} = hstreamdb:append_async(Producer, [{nil, <<"a">>}], #{sequences => [1]}),
    ?assertMatch(?ERROR(timeout), hstreamdb:await(Receipt, 0)),
    {ok, _} = hstreamdb:close_producer(Producer),
    ?assertMatch(?ERROR(closed), hstreamdb:append_with_sequence(Producer, nil, <<"b">>, 2)),
    ?assertMatch(?ERROR(codec), hstreamdb:value(hd(read(Queue, Name, 1)))),
    {ok, Reader} = hstreamdb:stream_reader(Client, Name, #{from => latest}),
    ?assertMatch(?ERROR(timeout), hstreamdb:read(Reader, 1)),
    {ok, Rows} = hstreamdb:query(Client, ["SELECT * FROM `", Name, "` EMIT CHANGES LIMIT 5"]),
    ?assertMatch(?ERROR(timeout), hstreamdb:read_rows(Rows, 1)),
    ok = hstreamdb:close_query(Rows),
    %% The call's own `native' still decides about its rows.
    ?assertMatch({ok, #{rows := [#{<<"n">> := undefined}]}}, hstreamdb:execute(Client, "SELECT NULL AS n", #{native => true})),
    finish(Queue).

events(Url) ->
    Test = self(),
    #{client := Client, name := Name} = Queue = hstreamdb_queue:new(Url, ?ELIXIR, #{}),
    Report = fun(Event) -> [Test ! {error, Error} || #{event := closed, error := Error} <- [Event]] end,
    {ok, Consumer} = hstreamdb:subscribe(Client, Name, #{active => true, on_event => Report}),
    ok = hstreamdb:delete_subscription(Client, Name, #{force => true}),
    ?assertMatch(#{position := nil}, await(error)),
    receive
        {hstreamdb_closed, Consumer, Reason} -> ?assertMatch(#{position := nil}, Reason)
    end,
    finish(Queue).

names(Url) ->
    %% The connection waits for this file.
    Options = ?ELIXIR#{tls_ca_path => "missing.pem", total_timeout_ms => 10},
    {ok, Connection} = hstreamdb_connection:start_link(#{name => db, url => string:replace(Url, "://", "s://"), options => Options}),
    {ok, Producer} = hstreamdb_producer:start_link(#{name => orders, client => db, stream => "orders"}),
    ?assertMatch(?ERROR(unavailable), hstreamdb:list_streams(db)),
    ?assertMatch(?ERROR(unavailable), hstreamdb:append(orders, nil, <<"a">>, #{timeout_ms => 10})),
    [ok = gen_server:stop(Process) || Process <- [Producer, Connection]].
