"""The differences from Cassandra that are intended. docs/reference/cassandra.md lists them for users.

The generator avoids three more:

- Lists with the same timestamp. Cassandra concatenates two lists that separate requests write with one timestamp, so a
  retried INSERT duplicates the elements.
- Decimals with trailing zeros in a clustering column, which Quorate returns in a normal form.
- Tuples with trailing nulls in a clustering column, which Quorate returns without them. Drivers read both alike.
"""

import re

SERVER_ERROR, READ_FAILURE = 0x0000, 0x1300
# Statements that Cassandra rejects and Quorate supports.
EXTENSIONS = {
    "Cannot page queries with both ORDER BY and a IN": "ORDER BY with IN and paging",
    "SELECT DISTINCT queries must only request partition key": "DISTINCT with IN and ORDER BY",
    "IN on the clustering key columns is not supported with conditional": "IN beside a condition in a batch",
    "equality relations in order to delete non static": "a range deletion with a static condition",
}
# Cassandra reports these only when it gets to the value, which depends on the data.
INVALID_VALUES = re.compile("Invalid (comparison with|'unset' value in condition|null value for|negative list index)")


# Writes after which the two servers hold different lists.
LIST_WRITES = {
    r"\bsl = «?\[[^;]* c IN ": "a static list is assigned once, not once for each clustering key of IN",
    r"(?=.*(INSERT[^;]*\b(s?l)\b|\bs?l = «?\[)).*SET [^;]*\bs?l\[": "order in a list both replaced and indexed",
}


def shows_another_row(text, cassandra, quorate):
    """Returns whether a failed condition on static columns has the same static values, beside a different row.

    Cassandra reads no regular column for such a statement, so it overlooks rows that only an UPDATE created.
    """
    if " IF " not in text or re.search(r"\bc\b", text) or len(cassandra["rows"]) != 1 or len(quorate["rows"]) != 1:
        return False
    theirs, ours = (
        {name: value for (name, _), value in zip(answer["columns"], answer["rows"][0], strict=True)}
        for answer in (cassandra, quorate)
    )
    agree = all(theirs.get(name) == ours.get(name) for name in ("[applied]", "s", "sl"))
    return agree and ours["[applied]"] == "00" and ours.get("c") is not None


def reason(request, cassandra, quorate, control, previous):
    """Returns the name of the intended difference that these answers show, if any."""
    text = str(request)
    if (
        "on a list which is null" in cassandra.get("message", "")
        and " IF " in text
        and ";" in text
        and "error" not in quorate
    ):
        return "a conditional batch can set list elements in rows without a condition"
    if "Multiple incompatible" in cassandra.get("message", "") and "IN on the clustering" in quorate.get("message", ""):
        return "a request with two errors may report either"
    if control and "error" not in quorate and quorate["rows"] == control.get("rows"):
        return "an index query returns what Cassandra returns without the index"
    if cassandra.get("error") in (SERVER_ERROR, READ_FAILURE):
        return "Cassandra fails with an internal error"
    if "error" in cassandra:
        message = (control if control and "error" in control else cassandra)["message"]
        return next((name for start, name in EXTENSIONS.items() if start in message and "error" not in quorate), None)
    if "error" in quorate:
        is_unreached = " IN ()" in text or cassandra["rows"][:1] and cassandra["rows"][0][0] == "00"
        if is_unreached and INVALID_VALUES.match(quorate["message"]):
            return "an invalid value is rejected even if it is not needed"
        return None
    if shows_another_row(text, cassandra, quorate):
        return "a failed static condition shows the first live row"
    if "LegacyTimeUUIDType" in str(cassandra["columns"]) and cassandra["rows"] == quorate["rows"]:
        return "min and max of a timeuuid have the type timeuuid"
    if "FROM durations" in text and str(quorate).replace(b'"0ns"'.hex(), b'""'.hex()) == str(cassandra):
        return "the JSON of a zero duration is 0ns"
    if text.startswith("SELECT") and not str(previous).startswith("SELECT"):
        return next((name for pattern, name in LIST_WRITES.items() if re.search(pattern, str(previous))), None)
    return None
