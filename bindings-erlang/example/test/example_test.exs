defmodule ExampleTest do
  use ExUnit.Case
  import ExUnit.CaptureIO

  test "a reading is stored and shown" do
    {_, handler, _, _} =
      Enum.find(Supervisor.which_children(Example.Supervisor), &match?({{:hstreamdb_consumer, _}, _, _, _}, &1))

    shown =
      capture_io(fn ->
        Process.group_leader(handler, Process.group_leader())
        assert {:ok, {:record_id, _, _, _}} = Example.record("roof", 21.5)
        wait_until(fn -> inspect(:sys.get_state(handler)) =~ "21.5" end)
      end)

    assert shown =~ "roof: 21.5"
  end

  test "the handler runs without a server" do
    reading = %Example.Reading{sensor: "cellar", celsius: 12.0, taken_at: ~U[2026-01-31 13:00:00.250Z]}
    record = :hstreamdb_testing.record(reading)
    assert :hstreamdb.value(record, Example.Reading.schema()) == {:ok, reading}

    assert with_io(fn -> Example.Display.handle_record(record, %{}) end) ==
             {{:ok, %{"cellar" => reading}}, "cellar: 12.0\n"}
  end

  test "IEx finds the documentation, also of generated calls" do
    {:docs_v1, _, _, _, _, _, entries} = Code.fetch_docs(:hstreamdb)
    assert {_, _, _, %{"en" => _}, _} = List.keyfind(entries, {:function, :create_queue, 3}, 0)
  end

  defp wait_until(condition, left \\ 500) do
    cond do
      condition.() -> :ok
      left > 0 -> Process.sleep(20) && wait_until(condition, left - 1)
    end
  end
end
