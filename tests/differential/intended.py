"""The differences from Cassandra that are intended. docs/reference/cassandra.md lists them for users.

The generators avoid these others:

- Lists with the same timestamp. Cassandra concatenates two lists that separate requests write with one timestamp, so a
  retried INSERT duplicates the elements.
- `to_date` of a time before 1970, for which Cassandra returns the next day.
- `floor` by months from a start late in a month, for which Cassandra returns a time after the argument.
- Decimals with trailing zeros as JSON numbers, which Cassandra rounds to a double.
"""

import re
from fractions import Fraction

SERVER_ERROR, READ_FAILURE, UNAUTHORIZED = 0x0000, 0x1300, 0x2100
# Statements that Cassandra rejects and Quorate supports.
EXTENSIONS = {
    "Cannot page queries with both ORDER BY and a IN": "ORDER BY with IN and paging",
    "SELECT DISTINCT queries must only request partition key": "DISTINCT with IN and ORDER BY",
    "IN on the clustering key columns is not supported with conditional": "IN beside a condition in a batch",
    "equality relations in order to delete non static": "a range deletion with a static condition",
    "representation of a timestamp value, but got a Integer": "JSON timestamps can be small numbers",
    "Value '' is not a valid representation of a varint": "an empty JSON string is valid if the empty value is",
    "of function system.mask_replace of type frozen<": "mask_replace mixes frozen and other collections",
}
# Parts of the messages of Cassandra and Quorate, for statements that they reject with different codes.
ERROR_CODES = {
    ("Multiple incompatible", "IN on the clustering"): "a request with two errors may report either",
    ("sufficient privileges", "Cannot DROP primary role"): "a request with two errors may report either",
    ("to a duration", "to a duration"): "from_json reports every invalid value as a function failure",
    ("does not support any of", "does not support the permission"): "an inapplicable permission is not a syntax error",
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


def rejection_reason(request, cassandra, quorate):
    """Explains why only one server rejects a statement, or why the codes differ."""
    text = str(request)
    theirs, ours = (answer.get("message", "") for answer in (cassandra, quorate))
    if theirs and ours:
        return next((name for parts, name in ERROR_CODES.items() if parts[0] in theirs and parts[1] in ours), None)
    if text.startswith("DELETE FROM viewed") and re.search(r"no SELECT permission|no MODIFY .*\.by_v>", theirs):
        return "a write to a table with views needs only MODIFY, because it reads nothing"
    if '""' in text and re.search("Unable to make (byte|short) from ''", ours):
        return "an empty JSON string is valid if the empty value is"
    if "RENAME IF EXISTS" in text and theirs.startswith("Undefined column name"):
        return "RENAME IF EXISTS ignores a missing column"
    # With a long key, Cassandra's measure is the smaller one, and the limit must be the same.
    if theirs == "Batch too large" and "kkkk" not in text and int(re.search(r"«(\d+) bytes", text)[1]) < 50 << 10:
        return "a batch passes if its encoded size is within the limit"
    return None


def without_generated_names(answer):
    """Removes the differences in the names that the servers give to selectors and their markers."""

    def simplified(name):
        name = re.sub(r"^arg\d.*|.*\[selection].*", "?", name).replace("to_json", "tojson").replace("'", "")
        return re.sub(r"cast\(| as \w+\)", "", name)

    def renamed(columns):
        return [[simplified(name), of] for name, of in columns]

    return renamed(answer["columns"] or []), [renamed(markers) for markers in answer["markers"] or []]


def decimal(digits):
    data = bytes.fromhex(digits)
    return int.from_bytes(data[4:], signed=True) / Fraction(10) ** int.from_bytes(data[:4], signed=True)


def function_reason(text, cassandra, quorate):
    """Explains different results of a call in functions.py."""
    (((theirs,),), ((ours,),)) = cassandra["rows"], quorate["rows"]
    if quorate["columns"][0][1] != "decimal" or not theirs or not ours:
        return None
    if " % " in text and decimal(theirs) == decimal(ours):
        return "a decimal remainder has the larger scale of its operands"
    is_close = abs(decimal(theirs) - decimal(ours)) <= abs(decimal(ours)) / 10**15
    if "bigint" in text and (is_close or " % " in text):
        return "a bigint becomes a decimal without rounding to a double"
    return None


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
    if name := rejection_reason(request, cassandra, quorate):
        return name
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
    if text.startswith("LIST") and cassandra["columns"] is None and not quorate["rows"]:
        return "an empty list of permissions has columns"
    if text.startswith("SELECT") and without_generated_names(cassandra) != without_generated_names(quorate):
        return None
    theirs, ours = (str(answer["rows"]).replace(b"to_json".hex(), b"tojson".hex()) for answer in (cassandra, quorate))
    if text.startswith("SELECT") and theirs == ours:
        return "the names of selectors and their markers"
    unmasked = str(quorate).replace(b"p*****e".hex(), b"private".hex()).replace("'00000000'", "'00000007'")
    if " masked " in text and " IF " in text and unmasked == str(cassandra):
        return "a failed condition shows masked values"
    if text.endswith("FROM by_v") and theirs.replace(b"****".hex(), b"private".hex()) == ours:
        return "UNMASK on a table applies to its views"
    if "FROM arguments" in text:
        return function_reason(text, cassandra, quorate)
    if theirs != ours and ours.replace(b'"0ns'.hex(), b'"'.hex()) == theirs:
        return "the JSON of a zero duration is 0ns"
    if text.startswith("SELECT") and not str(previous).startswith("SELECT"):
        return next((name for pattern, name in LIST_WRITES.items() if re.search(pattern, str(previous))), None)
    return None
