defmodule Example.Reading do
  @moduledoc "One measurement of a sensor."
  defstruct [:sensor, :celsius, :taken_at]

  @doc "The codec: the struct with the type of each field."
  def schema, do: %__MODULE__{sensor: :string, celsius: :float, taken_at: DateTime}
end
