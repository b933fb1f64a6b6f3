%% Generates random schemas and values for them. It uses the process's `rand' state.
-module(hstreamdb_models).

-export([record_type/0, value/2, scalar_types/0]).

scalar_types() ->
    [
        integer, float, boolean, string, uuid, bytes, decimal, date, time, timestamp, interval, {enum, [new, paid, 'μ']},
        'Elixir.Decimal', 'Elixir.Date', 'Elixir.Time', 'Elixir.DateTime', 'Elixir.NaiveDateTime'
    ].

record_type() ->
    case rand:uniform(3) of
        1 -> union_of_maps(2);
        _ -> pick([fields(3), struct('Elixir.Shop.Order', 3)])
    end.

type(0) ->
    pick(scalar_types());
type(Depth) ->
    case rand:uniform(12) of
        1 -> [type(Depth - 1)];
        2 -> [{optional, type(Depth - 1)}];
        3 -> {optional, type(Depth - 1)};
        4 -> fields(Depth - 1);
        5 -> struct('Elixir.Shop.Line', Depth - 1);
        6 -> union_of_maps(Depth - 1);
        7 -> {union, [type(0), type(0), pick([[type(Depth - 1)], fields(Depth - 1), struct('Elixir.Shop.Line', Depth - 1)])]};
        8 -> any;
        _ -> type(0)
    end.

fields(Depth) -> maps:from_list([{pick([a, b, c, d, type]), type(Depth)} || _ <- lists:seq(1, rand:uniform(4))]).

struct(Module, Depth) -> (fields(Depth))#{'__struct__' => Module}.

union_of_maps(Depth) ->
    Shared = fields(Depth),
    case rand:uniform(4) of
        1 -> {union, [Shared#{'__struct__' => Module} || Module <- ['Elixir.Shop.Created', 'Elixir.Shop.Refunded']]};
        2 -> {union, [struct(Module, Depth) || Module <- ['Elixir.Shop.Created', 'Elixir.Shop.Refunded']]};
        3 -> {union, [Shared#{event => {enum, [Name]}} || Name <- [created, refunded]]};
        4 -> {union, [fields(Depth), fields(Depth)]}
    end.

%% `Null' is `undefined' or `nil'.
value(#{'__struct__' := Module} = Schema, _Null) ->
    (value(maps:remove('__struct__', Schema), nil))#{'__struct__' => Module};
value(#{} = Schema, Null) ->
    maps:map(fun(_Name, Type) -> value(Type, Null) end, Schema);
value([Type], Null) ->
    [value(Type, Null) || _ <- lists:seq(2, rand:uniform(4))];
value({optional, Type}, Null) ->
    pick([Null, value(Type, Null)]);
value({union, Members}, Null) ->
    value(pick(Members), Null);
value(any, undefined) ->
    value(pick([string, [{optional, boolean}], #{<<"at">> => timestamp, <<"sum">> => decimal}]), undefined);
value(any, nil) ->
    value(pick([string, [{optional, boolean}], #{<<"at">> => 'Elixir.DateTime', <<"sum">> => 'Elixir.Decimal'}]), nil);
value(Type, _Null) ->
    scalar(Type).

scalar(integer) -> pick([-1, 1]) * (pick([0, 1 bsl 53, 1 bsl 63, 1 bsl 64, 1 bsl 127, 1 bsl 128, natural(300)]) + rand:uniform(3) - 2);
scalar(float) -> pick([0.0, 3.0, 1.0e300, 5.0e-324, -9007199254740992.0, rand:normal() * 1000]);
scalar(boolean) -> pick([true, false]);
scalar(string) -> pick([<<>>, <<"7">>, <<"12.50">>, <<"2026-01-31">>, <<"2026-01-31T00:00:00">>, <<"new">>, <<"größe ✓"/utf8>>]);
scalar(uuid) -> iolist_to_binary(lists:join($-, [string:lowercase(binary:encode_hex(rand:bytes(N))) || N <- [4, 2, 2, 2, 6]]));
scalar(bytes) -> rand:bytes(rand:uniform(5) - 1);
scalar(decimal) ->
    Fraction = pick([[], ".0", ".50", [$., integer_to_list(natural(20))]]),
    {decimal, iolist_to_binary([pick(["", "-"]), integer_to_list(natural(20)), Fraction])};
scalar(date) -> {date, {pick([1, 1969, 2026, 9999]), rand:uniform(12), rand:uniform(28)}};
scalar(time) -> {time, pick([{0, 0, 0}, {23, 59, 59.999999999}, {13, 5, 0.12}, {1, 2, rand:uniform(59999999) / 1.0e6}])};
scalar(timestamp) -> {timestamp, {element(2, scalar(date)), element(2, scalar(time))}};
scalar(interval) -> {interval, pick([{0, 0, 0}, {14, -3, 1}, {0, 0, -1500000}, {0, rand:uniform(999), natural(5)}])};
scalar({enum, Atoms}) -> pick(Atoms);
scalar(Module) -> (struct_fields(Module))#{'__struct__' => Module}.

struct_fields('Elixir.Decimal') ->
    #{sign => pick([-1, 1]), coef => natural(20), exp => pick([0, -2, -28, -60])};
struct_fields('Elixir.Date') ->
    {date, {Year, Month, Day}} = scalar(date),
    #{calendar => 'Elixir.Calendar.ISO', year => Year, month => Month, day => Day};
struct_fields('Elixir.Time') ->
    Micros = pick([{0, 0}, {0, 3}, {0, 6}, {120000, 2}, {120000, 3}, {120000, 6}, {rand:uniform(999999), 6}]),
    #{calendar => 'Elixir.Calendar.ISO', hour => pick([0, 23]), minute => 0, second => pick([0, 59]), microsecond => Micros};
struct_fields('Elixir.NaiveDateTime') ->
    maps:merge(struct_fields('Elixir.Date'), struct_fields('Elixir.Time'));
struct_fields('Elixir.DateTime') ->
    (struct_fields('Elixir.NaiveDateTime'))#{time_zone => <<"Etc/UTC">>, zone_abbr => <<"UTC">>, utc_offset => 0, std_offset => 0}.

natural(MaxBytes) -> binary:decode_unsigned(rand:bytes(rand:uniform(MaxBytes))).

pick(Choices) -> lists:nth(rand:uniform(length(Choices)), Choices).
