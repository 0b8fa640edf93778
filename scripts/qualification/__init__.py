"""The units of the release tier, and the record of a qualification. docs/qualification.md describes both."""
