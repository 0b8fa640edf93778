"""A dictionary the other way round: describe something, and get the word for it."""

import sys
import time

import database
import dictionary
import numpy

BEST = 10
QUESTIONS = 200  # the last entries of the dictionary; they are never loaded
EXACT_UP_TO = 20_000  # so many vectors are all looked at
ROUNDING = 1e-6  # cosines that differ by less are equal


def fill(session, table, count):
    """Makes a table of the first entries of the dictionary; gives their vectors."""
    entries = dictionary.entries()[:-QUESTIONS][:count]
    vectors = dictionary.vectors_of(entries)
    session.execute(f"DROP TABLE IF EXISTS {table}")
    session.execute(
        f"CREATE TABLE {table}"
        f" (id int PRIMARY KEY, word text, definition text, meaning vector<float, {dictionary.DIMENSIONS}>)"
    )
    session.execute(f"CREATE INDEX ON {table} (meaning) USING 'sai' WITH OPTIONS = {{'similarity_function': 'cosine'}}")
    rows = ((number, *entry, vectors[number].tolist()) for number, entry in enumerate(entries))
    database.write(session, f"INSERT INTO {table} (id, word, definition, meaning) VALUES (?, ?, ?, ?)", rows)
    database.wait_for_indexes(session, table)
    return vectors


def load(session, count):
    print(f"{len(fill(session, 'words', count)):,} words")


def show(session, text):
    vector = dictionary.embed([text])[0].tolist()
    nearest = session.prepare(
        "SELECT word, definition, similarity_cosine(meaning, ?) AS similarity"
        f" FROM words ORDER BY meaning ANN OF ? LIMIT {BEST}"
    )
    for row in session.execute(nearest, (vector, vector)):
        print(f"{row.similarity:.3f}  {row.word}: {row.definition}")


def recall(session, counts):
    """How many of the truly nearest the index finds, and how long the client waits for them."""
    questions = dictionary.vectors_of(dictionary.entries()[-QUESTIONS:])
    for count in counts:
        vectors = fill(session, "measured", count)
        nearest = session.prepare(f"SELECT id FROM measured ORDER BY meaning ANN OF ? LIMIT {BEST}")
        answers, seconds = [], []
        for question in questions:
            bound = nearest.bind([question.tolist()])
            begun = time.perf_counter()
            answers.append({row.id for row in session.execute(bound)})
            seconds.append(time.perf_counter() - begun)
        session.execute("DROP TABLE measured")

        hits = 0
        for answer, cosines in zip(answers, questions @ vectors.T):
            least = numpy.partition(cosines, -BEST)[-BEST]
            hits += sum(cosines[number] >= least - ROUNDING for number in answer)
        share = hits / (BEST * QUESTIONS)
        p50, p99 = numpy.percentile(seconds, [50, 99]) * 1000
        print(f"{len(vectors):,} vectors: recall at {BEST} {share:.4f}, p50 {p50:.1f} ms, p99 {p99:.1f} ms")
        if len(vectors) <= EXACT_UP_TO and share < 1:
            sys.exit("so few vectors must be searched exactly")
