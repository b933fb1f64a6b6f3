%% Tests defaults and the forms of other writers.
-module(hstreamdb_schema_change_tests).

-include_lib("eunit/include/eunit.hrl").

read(Value, Reader) -> read(Value, structured, Reader).

read(Value, Writer, Reader) ->
    ok = hstreamdb_codec:check(Reader, decode),
    {ok, {hrecord, Payload}} = hstreamdb_codec:encode(Writer, Value),
    hstreamdb:value(#{kind => hrecord, payload => Payload}, Reader).

defaults_are_stored_and_fill_old_records_test() ->
    Schema = fun(Currency) -> #{currency => {default, {optional, string}, Currency}, fee => {default, decimal, <<"0.50">>}} end,
    Filled = #{currency => <<"EUR">>, fee => {decimal, <<"0.50">>}},
    ?assertEqual({ok, Filled}, read(#{}, Schema(<<"EUR">>))),
    ?assertEqual({ok, Filled}, read(#{}, Schema(<<"EUR">>), Schema(<<"USD">>))),
    ?assertEqual({ok, Filled#{currency := undefined}}, read(#{currency => null}, Schema(<<"EUR">>))),
    ?assertMatch({error, _}, read(#{fee => null}, Schema(<<"EUR">>))),
    [?assertMatch({error, _}, hstreamdb_codec:check(Wrong, encode)) || Wrong <- [Schema(1), #{a => [{default, integer, 1}]}]].

floats_and_strings_read_labelled_values_test() ->
    [
        ?assertEqual(
            {ok, #{a => Read, b => 100.0, c => <<>>}},
            read(#{a => Stored, b => {decimal, <<"100">>}}, #{a => Type, b => {default, float, 0.0}, c => {default, string, <<>>}})
        )
     || {Stored, Type, Read} <- [
            {[{decimal, <<"12.50">>}, {decimal, <<"0.00000010">>}], [float], [12.5, 1.0e-7]},
            {{decimal, <<"12.50">>}, {optional, string}, <<"12.50">>},
            {{timestamp, {{2026, 1, 31}, {13, 0, 0.125}}}, string, <<"2026-01-31T13:00:00.125Z">>},
            {{date, {2026, 1, 31}}, {union, [integer, string]}, <<"2026-01-31">>},
            {{decimal, <<"7">>}, {union, [float, integer]}, 7}
        ]
    ],
    ?assertMatch({error, _}, read(#{a => {decimal, <<"0.12345678901234567890">>}}, #{a => float})).
