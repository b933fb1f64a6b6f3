defmodule Example do
  @moduledoc """
  An application with a client, a producer and a consumer in its tree.

  `HSTREAM_URL` names the cluster; `mix run --no-halt` starts it.
  """
  use Application

  @impl true
  def start(_type, _arguments) do
    url = System.get_env("HSTREAM_URL", "hstream://127.0.0.1:6570")
    typed = [codec: Example.Reading.schema()]

    children = [
      {:hstreamdb_connection,
       name: :db, url: url, options: [native: :elixir], setup: &prepare/1},
      {:hstreamdb_producer, name: :readings, client: :db, stream: "readings", options: typed},
      {:hstreamdb_consumer, client: :db, subscription: "display", module: Example.Display, options: typed}
    ]

    Supervisor.start_link(children, strategy: :one_for_one, name: Example.Supervisor)
  end

  @doc "Appends a reading; its fields can be read in every language."
  def record(sensor, celsius) do
    reading = %Example.Reading{sensor: sensor, celsius: celsius, taken_at: DateTime.utc_now()}
    :hstreamdb.append(:readings, sensor, reading)
  end

  defp prepare(client) do
    :ok = :hstreamdb.create_stream(client, "readings", shard_count: 2)
    :ok = :hstreamdb.create_subscription(client, "display", "readings")
  end
end
