%% Tests defaults, the forms of other writers and event types. The module also serves as an Elixir struct.
-module(hstreamdb_schema_change_tests).

-include_lib("eunit/include/eunit.hrl").

-export(['__struct__'/0]).

'__struct__'() -> #{'__struct__' => ?MODULE, currency => <<"EUR">>, note => nil}.

read(Value, Reader) -> read(Value, structured, Reader).

read(Value, Writer, Reader) ->
    ok = hstreamdb_codec:check(Reader, decode),
    {ok, {hrecord, Payload}} = hstreamdb_codec:encode(Writer, Value),
    hstreamdb:value(#{kind => hrecord, payload => Payload}, Reader).

%% Asserts that reading the values logs one warning with each of the texts.
assert_warnings(Texts, Values, Reader) ->
    ok = logger:add_handler(?MODULE, hstreamdb_test_log, #{config => self()}),
    Results = [read(Value, Reader) || Value <- Values],
    ok = logger:remove_handler(?MODULE),
    ?assertEqual([], [Error || {error, Error} <- Results]),
    Logged = logged(),
    ?assertEqual({length(Texts), Logged}, {length(Logged), Logged}),
    [?assertNotEqual(nomatch, string:find(Line, Text)) || {Text, Line} <- lists:zip(Texts, Logged)].

logged() ->
    receive
        #{msg := {Format, Arguments}, meta := #{pid := Pid}} when Pid =:= self() -> [io_lib:format(Format, Arguments) | logged()]
    after 0 -> []
    end.

defaults_are_stored_and_fill_old_records_test() ->
    Schema = fun(Currency) -> #{currency => {default, {optional, string}, Currency}, fee => {default, decimal, <<"0.50">>}} end,
    Filled = #{currency => <<"EUR">>, fee => {decimal, <<"0.50">>}},
    ?assertEqual({ok, Filled}, read(#{}, Schema(<<"EUR">>))),
    ?assertEqual({ok, Filled}, read(#{}, Schema(<<"EUR">>), Schema(<<"USD">>))),
    ?assertEqual({ok, Filled#{currency := undefined}}, read(#{currency => null}, Schema(<<"EUR">>))),
    ?assertMatch({error, _}, read(#{fee => null}, Schema(<<"EUR">>))),
    [?assertMatch({error, _}, hstreamdb_codec:check(Wrong, encode)) || Wrong <- [Schema(1), #{a => [{default, integer, 1}]}]].

an_unused_default_of_a_struct_is_logged_once_test() ->
    Schema = #{'__struct__' => ?MODULE, currency => {optional, string}, note => {optional, string}},
    assert_warnings([], [#{currency => nil}], Schema),
    assert_warnings(["field currency was read as nil"], [#{}, #{}], Schema).

only_lenient_floats_and_strings_read_labelled_values_test() ->
    {error, #{message := Message}} = read(#{a => {decimal, <<"12.50">>}}, #{a => float}),
    ?assertNotEqual(nomatch, string:find(Message, "{lenient, Schema}")),
    [
        ?assertEqual(
            {ok, #{a => Read, b => 100.0, c => <<>>}},
            read(#{a => Stored, b => {decimal, <<"100">>}}, {lenient, #{a => Type, b => {default, float, 0.0}, c => {default, string, <<>>}}})
        )
     || {Stored, Type, Read} <- [
            {[{decimal, <<"12.50">>}, {decimal, <<"0.00000010">>}], [float], [12.5, 1.0e-7]},
            {{decimal, <<"12.50">>}, {optional, string}, <<"12.50">>},
            {{timestamp, {{2026, 1, 31}, {13, 0, 0.125}}}, string, <<"2026-01-31T13:00:00.125Z">>},
            {{date, {2026, 1, 31}}, {union, [integer, string]}, <<"2026-01-31">>},
            {{decimal, <<"7">>}, {union, [float, integer]}, 7}
        ]
    ],
    ?assertMatch({error, _}, read(#{a => {decimal, <<"0.12345678901234567890">>}}, {strict, {lenient, #{a => float}}})).

a_guessed_event_type_is_logged_once_test() ->
    Event = {union, [#{order => integer, coupon => {optional, string}}, #{order => integer}]},
    assert_warnings([], [#{order => 1, coupon => a}], Event),
    assert_warnings(["fits several"], [#{order => 1}, #{order => 2}], Event),
    assert_warnings(["has fields that"], [#{pay => #{code => a}}], #{pay => {union, [#{card => string}, #{note => {optional, string}}]}}),
    [Created, Cancelled] = [#{order => 1, type => Name} || Name <- ['Created', 'Cancelled']],
    [
        begin
            assert_warnings([], [Created, Created], Schema),
            assert_warnings(["another class"], [Cancelled, Cancelled], Schema)
        end
     || Schema <- [#{order => integer}, #{'__struct__' => 'Elixir.Shop.Created', order => integer}]
    ].
