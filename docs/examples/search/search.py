"""Searches flights by route, carrier and delay, and words by their meaning."""

import argparse

import database
import flights


def arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--host", default="127.0.0.1", help="any node")
    command = parser.add_subparsers(dest="command", required=True).add_parser

    command("load-flights", help="write the flights, then index them").add_argument("count", type=int, nargs="?")
    find = command("flights", help="find flights")
    find.add_argument("--from", dest="origin", help="EWR, JFK or LGA")
    find.add_argument("--to", dest="dest", help="an airport, such as SFO")
    find.add_argument("--carrier", help="such as UA")
    find.add_argument("--late", type=int, metavar="MINUTES", help="arrived at least so late")

    load = command("load-words", help="embed and write the definitions of a dictionary")
    load.add_argument("count", type=int, nargs="?", default=100_000)
    command("words", help="find the words for a description").add_argument("text")
    recall = command("recall", help="compare the index of so many vectors with an exact search")
    recall.add_argument("counts", type=int, nargs="*", default=[20_000, 100_000])
    return vars(parser.parse_args())


def main(host, command, **given):
    if command in ("load-flights", "flights"):
        run = {"load-flights": flights.load, "flights": flights.show}[command]
    else:
        import meaning  # here, since flights need no model

        run = {"load-words": meaning.load, "words": meaning.show, "recall": meaning.recall}[command]
    session = database.connect(host)
    with session.cluster:
        run(session, **given)


if __name__ == "__main__":
    main(**arguments())
