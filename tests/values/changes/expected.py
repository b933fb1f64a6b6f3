"""The outcome of reading each model's records with another version of that model.

Every language declares these models. A stream has the name of the model that writes it. `?` marks an optional field.

    old_order       id, fax?                                     writes 1, "123"
    new_order       id, currency = "EUR", note?                  writes only the id 2
    dollar_order    currency = "USD"
    regional_order  region
    old_price       amount: float, at: string                    writes 12.5 at 2026-02-01T04:30:00Z
    new_price       amount: decimal, at: timestamp               writes the same
    created         Created(id), without a union                 writes 1
    old_event       Created(id) | Cancelled(id), named in `type` writes Created 1 and Cancelled 2
    new_event       Created(id, coupon?) | Cancelled | Refunded  writes Created 1 with a coupon, and Refunded 3
    untagged_event  Created(id, coupon?) | Cancelled(id)
    old_payment     id, method: Card(number) | Cash(note?)
    new_payment     id, method: Gift(code)                       writes 1
"""

from __future__ import annotations

#: For `STREAM:MODEL`, the summaries of one writer's records.
READINGS = {
    "old_order:new_order": ["1 EUR -"],
    "new_order:old_order": ["2 -"],
    "new_order:new_order": ["2 EUR -"],
    "old_order:dollar_order": ["USD"],
    "new_order:dollar_order": ["EUR"],
    "old_order:regional_order": ["invalid"],
    "old_price:new_price": ["12.5 1769920200"],
    "new_price:new_price": ["12.5 1769920200"],
    "new_price:old_price": ["12.5"],
    "old_event:new_event": ["Created 1", "Cancelled 2"],
    "new_event:new_event": ["Created 1", "Refunded 3"],
    "new_event:old_event": ["Created 1", "invalid"],
    "created:created": ["1"],
    "old_event:created": ["1", "2"],
    "created:untagged_event": ["1"],
    "new_payment:old_payment": ["1"],
}


def summaries(reading: str, writer: str, reader: str) -> list[str]:
    # Only pydantic takes a decimal's JSON string for a float. Python's other codecs take no timestamp for a `str`.
    is_lenient = reader.startswith("pydantic") or (reader in ("node", "erlang", "rust") and "JSON" not in writer)
    if reading == "new_price:old_price" and not is_lenient:
        return ["invalid"]
    return READINGS[reading]
