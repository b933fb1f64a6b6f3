%% Tests which failures stop a named producer, and that its next instance loses no record.
-module(hstreamdb_named_producer_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-import(hstreamdb_queue, [new/3, finish/1, read/3]).

named_producer_test_() ->
    hstreamdb_queue:suite([
        {"a call that refuses valid records stops the producer", fun stopped/1},
        {"the next instance waits for the valid records of a refused call", fun refused/1},
        {"a failed record outlives the process, and an asynchronous caller can repeat it", fun failed/1},
        {"the records that a killed process has buffered come first", fun killed/1},
        {"a fenced producer stays stopped, also after a restart", fun fenced/1}
    ]).

start(#{client := Client, name := Name}, Options) -> start(Client, Name, Options, wait).

start(Client, Name, Options, WhenRefused) ->
    process_flag(trap_exit, true),
    {ok, Process} = hstreamdb_producer:start_link(#{
        name => Name, client => Client, stream => Name, options => Options#{name => job}, when_refused => WhenRefused
    }),
    Process.

kill(Process) ->
    exit(Process, kill),
    receive
        {'EXIT', Process, killed} -> ok
    end.

submit(Name, Sequence) -> hstreamdb:append_async(Name, [{"k", <<Sequence>>}], #{sequences => [Sequence]}).

append(Name, Sequence) ->
    case submit(Name, Sequence) of
        {ok, Receipt} -> hstreamdb:await(Receipt);
        Error -> Error
    end.

stored(#{name := Name} = Queue, Count) -> [Sequence || #{payload := <<Sequence>>} <- read(Queue, Name, Count)].

stopped(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}, #{}),
    Open = fun() ->
        {ok, Producer} = hstreamdb:producer(Client, Name, #{name => <<"job">>, codec => #{n => integer}}),
        Producer
    end,
    Append = fun(Producer, Sequence) -> hstreamdb:append_with_sequence(Producer, "k", #{n => 1}, Sequence) end,
    First = Open(),
    ?assertMatch({error, _}, hstreamdb:append_with_sequence(First, "k", #{n => wrong}, 1)),
    ?assertMatch({ok, _}, Append(First, 2)),
    Mixed = [{"k", #{n => 1}}, {"k", #{n => wrong}}],
    ?assertMatch({error, _}, hstreamdb:append_many(First, Mixed, #{sequences => [3, 4]})),
    ?assertMatch({error, #{kind := failed_precondition}}, Append(First, 5)),
    {ok, Plain} = hstreamdb:producer(Client, Name, #{name => plain}),
    ?assertMatch({error, _}, hstreamdb:append_many(Plain, [{"k", #{n => 1}}, {"k", #{n => self()}}], #{sequences => [1, 2]})),
    ?assertMatch({error, #{kind := failed_precondition}}, Append(Plain, 3)),
    Second = Open(),
    ?assertError(badarg, Append(Second, -1)),
    ?assertMatch({error, #{kind := failed_precondition}}, Append(Second, 5)),
    {ok, Id} = Append(Open(), 3),
    ?assertNot(hstreamdb:is_duplicate(Id)),
    finish(Queue).

refused(Url) ->
    #{name := Name} = Queue = new(Url, #{}, #{}),
    Process = start(Queue, #{}),
    Range = #{'__struct__' => 'Elixir.Range', first => 1, last => 3, step => 1},
    {error, _} = hstreamdb:append_many(Name, [{"k", <<1>>}, {"k", #{n => self()}}, {"k", <<3>>}], [{sequences, Range}, {other, 1}]),
    ?assertMatch({error, #{kind := failed_precondition, missing_sequence := 1}}, append(Name, 4)),
    {ok, _} = append(Name, 1),
    ?assertMatch({error, #{missing_sequence := 3}}, append(Name, 4)),
    {ok, _} = append(Name, 3),
    %% A record that is too large is not waited for.
    {error, _} = hstreamdb:append_with_sequence(Name, "k", binary:copy(<<0>>, 3000000), 4),
    kill(Process),
    start(Queue, #{}),
    {ok, _} = append(Name, 5),
    {error, _} = hstreamdb:append_many(Name, [{"k", <<6>>}, {"k", #{n => self()}}], #{sequences => [6, 7]}),
    ok = hstreamdb_producer:reset(Name),
    {ok, _} = append(Name, 8),
    ?assertEqual([1, 3, 5, 8], stored(Queue, 4)),
    finish(Queue).

failed(_SharedUrl) ->
    Server = hstreamdb_server:start(),
    #{name := Name} = Queue = new(hstreamdb_server:url(Server), #{}, #{}),
    Process = start(Queue, #{retry_max_attempts => 1, request_timeout_ms => ?NEVER_MS}),
    {ok, _} = append(Name, 1),
    hstreamdb_server:signal(Server, "KILL"),
    {error, _} = append(Name, 2),
    Again = hstreamdb_server:restart(Server),
    try
        hstreamdb_server:eventually(fun() -> is_map_key(missing_sequence, element(2, submit(Name, 3))) end),
        kill(Process),
        start(Queue, #{}),
        ?assertMatch({error, #{missing_sequence := 2}}, submit(Name, 3)),
        ?assertMatch([{ok, _}, {ok, _}], [append(Name, Sequence) || Sequence <- [2, 3]]),
        ?assertEqual([1, 2, 3], stored(Queue, 3)),
        finish(Queue)
    after
        hstreamdb_server:stop(Again)
    end.

killed(Url) ->
    #{name := Name} = Queue = new(Url, #{}, #{}),
    Process = start(Queue, #{batch_max_age_ms => ?NEVER_MS}),
    {ok, Receipt} = submit(Name, 1),
    kill(Process),
    start(Queue, #{}),
    {ok, _} = append(Name, 2),
    ?assertMatch({ok, _}, hstreamdb:await(Receipt)),
    ?assertEqual([1, 2], stored(Queue, 2)),
    finish(Queue).

fenced(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}, #{}),
    Process = start(Queue, #{}),
    {ok, _} = append(Name, 1),
    {ok, Newer} = hstreamdb:producer(Client, Name, #{name => job}),
    [?assertMatch({error, #{kind := failed_precondition}}, append(Name, 2)) || _ <- [1, 2, 3]],
    {ok, _} = append(Newer, 2),
    kill(Process),
    Strict = start(Client, Name, #{}, stop),
    ?assertMatch({error, #{kind := failed_precondition}}, append(Name, 2)),
    receive
        {'EXIT', Strict, Reason} -> ?assertMatch({shutdown, #{kind := failed_precondition}}, Reason)
    end,
    start(Queue, #{}),
    {ok, _} = append(Newer, 3),
    ok = hstreamdb_producer:reset(Name),
    {ok, _} = append(Name, 4),
    ?assertEqual([1, 2, 3, 4], stored(Queue, 4)),
    finish(Queue).
