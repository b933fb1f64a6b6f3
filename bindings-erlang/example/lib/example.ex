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
      {:hstreamdb_connection, name: :db, url: url},
      {:hstreamdb_producer, name: :readings, client: :db, stream: "readings", options: typed},
      {:hstreamdb_consumer, client: :db, subscription: "display", module: Example.Display, options: typed},
      # The other children wait for the resources that this task creates.
      {Task, &prepare/0}
    ]

    Supervisor.start_link(children, strategy: :one_for_one, name: Example.Supervisor)
  end

  @doc "Appends a reading; its fields can be read in every language."
  def record(sensor, celsius) do
    reading = %Example.Reading{sensor: sensor, celsius: celsius, taken_at: DateTime.utc_now()}
    :hstreamdb.append(:readings, sensor, reading)
  end

  defp prepare do
    with :ok <- :hstreamdb.create_stream(:db, "readings", shard_count: 2, if_not_exists: true),
         :ok <- :hstreamdb.create_subscription(:db, "display", "readings", offset: :earliest, if_not_exists: true) do
      :ok
    else
      # Each call has waited for its timeout.
      {:error, %{retryable: true}} -> prepare()
    end
  end
end
