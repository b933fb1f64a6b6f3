%% Tests the supervisor that stops its consumers together.
-module(hstreamdb_group_tests).

-include_lib("eunit/include/eunit.hrl").

-import(hstreamdb_queue, [new/2, append/2, await/1, finish/1]).

group_test_() ->
    hstreamdb_queue:suite([
        {"all consumers stop while each still runs a job", fun together/1},
        {"a child restarts alone, until it has used up its restarts", fun restarts/1},
        {"a failed start leaves no child", fun failed_start/1}
    ]).

child(#{client := Client, name := Name}, Function) ->
    {hstreamdb_consumer, #{
        client => Client, subscription => Name, module => hstreamdb_queue, argument => Function, own_process => true, close_ms => infinity
    }}.

together(Url) ->
    {Test, Queues} = {self(), [new(Url, #{}), new(Url, #{})]},
    [append(Queue, [<<"a">>, <<"b">>]) || Queue <- Queues],
    Job = fun(_) ->
        Test ! {started, self()},
        Test ! {stopping, await_stop()},
        await(result)
    end,
    {ok, Tree} = hstreamdb_test_sup:start_link([hstreamdb_group:child_spec([{children, [child(Queue, Job) || Queue <- Queues]}])]),
    Calls = [await(started) || _ <- Queues],
    _ = spawn_link(fun() -> Test ! {stopped, gen_server:stop(Tree)} end),
    [true = await(stopping) || _ <- Calls],
    [Call ! {result, ok} || Call <- Calls],
    ok = await(stopped),
    ?assertEqual([], hstreamdb_reply:mailbox()),
    lists:foreach(fun hstreamdb_queue:finish/1, Queues).

await_stop() -> hstreamdb:is_cancelled() orelse receive after 5 -> await_stop() end.

restarts(Url) ->
    process_flag(trap_exit, true),
    {Test, Queue} = {self(), new(Url, #{})},
    append(Queue, [<<"a">>]),
    Job = fun(_) ->
        Test ! {sibling, whereis(sibling)},
        {stop, on_purpose}
    end,
    {ok, Group} = hstreamdb_group:start_link(#{children => [sibling(), child(Queue, Job)], intensity => 1, period => 3600}),
    ?assertEqual(await(sibling), await(sibling)),
    receive
        {'EXIT', Group, shutdown} -> finish(Queue)
    end.

failed_start(_Url) ->
    Wrong = {hstreamdb_consumer, #{client => db, subscription => "s", module => hstreamdb_queue, own_process => yes}},
    ?assertMatch({error, {shutdown, {failed_to_start_child, _, _}}}, hstreamdb_group:start_link(#{children => [sibling(), Wrong]})),
    ?assertEqual(undefined, whereis(sibling)).

sibling() -> #{id => sibling, start => {gen_event, start_link, [{local, sibling}]}}.
