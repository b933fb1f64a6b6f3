%% Tests which failures stop a named producer.
-module(hstreamdb_named_producer_tests).

-include_lib("eunit/include/eunit.hrl").

-import(hstreamdb_queue, [new/3, finish/1]).

named_producer_test_() ->
    hstreamdb_queue:suite([{"a call that refuses valid records stops the producer", fun stopped/1}]).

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
    Second = Open(),
    ?assertError(badarg, Append(Second, -1)),
    ?assertMatch({error, #{kind := failed_precondition}}, Append(Second, 5)),
    {ok, Id} = Append(Open(), 3),
    ?assertNot(hstreamdb:is_duplicate(Id)),
    finish(Queue).
