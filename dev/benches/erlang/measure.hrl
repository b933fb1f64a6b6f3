%% Returns JSON with the records per second, and the microseconds of CPU per record in all threads. The work runs in a
%% new process, whose garbage collector does not copy the data of the setup.
measure(Count, Work) ->
    Before = cpu(),
    {Micros, normal} = timer:tc(fun() ->
        {_, Monitor} = spawn_monitor(Work),
        receive
            {'DOWN', Monitor, process, _, Reason} -> Reason
        end
    end),
    io_lib:format("[~b, ~.3f]", [Count * 1000000 div Micros, (cpu() - Before) * 1.0e6 / Count]).

%% Seconds of CPU that this process has used, in steps of 10 ms.
cpu() ->
    {ok, Stat} = file:read_file("/proc/self/stat"),
    [_, AfterName] = string:split(Stat, ") ", trailing),
    Fields = string:lexemes(AfterName, " "),
    lists:sum([binary_to_integer(lists:nth(Field, Fields)) || Field <- [12, 13]]) / 100.
