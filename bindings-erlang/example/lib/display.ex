defmodule Example.Display do
  @moduledoc "Shows readings as they come."
  @behaviour :hstreamdb_consumer

  @impl true
  def init(_argument), do: {:ok, %{}}

  @impl true
  def handle_record(%{value: %Example.Reading{} = reading}, latest) do
    IO.puts("#{reading.sensor}: #{reading.celsius}")
    {:ok, Map.put(latest, reading.sensor, reading)}
  end
end
