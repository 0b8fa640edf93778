"""WordNet's definitions, and the vectors that the model all-MiniLM-L6-v2 makes of texts. Knows no database."""

import functools
import hashlib
import os
import sys
from pathlib import Path

import numpy
import onnxruntime
from huggingface_hub import hf_hub_download
from tokenizers import Tokenizer

WORDNET = Path(os.environ.get("WORDNET", "/usr/share/wordnet"))
CACHE = Path(os.environ.get("EMBEDDINGS", Path.home() / ".cache/quorate/embeddings"))
MODEL = "Xenova/all-MiniLM-L6-v2"
DIMENSIONS = 384
BATCH = 32  # texts that the model sees at once
PART = 5_000  # texts in a file of the cache


def entries():
    """Pairs of a word and its definition, each definition once, shuffled: any beginning is a fair sample."""
    words = {}
    for kind in ("noun", "verb", "adj", "adv"):
        for line in (WORDNET / f"data.{kind}").read_text(encoding="utf-8").splitlines():
            if not line.startswith(" "):  # as the licence does
                fields, gloss = line.split(" | ", 1)
                word = fields.split()[4].split("(")[0].replace("_", " ")
                words.setdefault(gloss.split('; "')[0].strip(), word)  # without the examples of use
    return [(words[text], text) for text in sorted(words, key=digest)]


def digest(text):
    return hashlib.sha256(text.encode()).hexdigest()


@functools.cache
def model():
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json")).compile()
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = int(os.environ.get("THREADS", "0"))  # 0: one for each core
    return tokenizer, onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model_quantized.onnx"), options)


def embed(texts):
    """A vector of length 1 for each text."""
    tokenizer, network = model()
    tokens = [[id for id in tokenizer.encode(text).ids if id != 0] for text in texts]  # 0 pads
    vectors = numpy.empty((len(texts), DIMENSIONS), numpy.float32)
    by_length = sorted(range(len(texts)), key=lambda place: len(tokens[place]))  # so that little is padded
    for start in range(0, len(texts), BATCH):
        batch = by_length[start : start + BATCH]
        width = len(tokens[batch[-1]])
        ids = numpy.array([tokens[place] + [0] * (width - len(tokens[place])) for place in batch], numpy.int64)
        mask = (ids != 0).astype(numpy.int64)
        inputs = {"input_ids": ids, "attention_mask": mask, "token_type_ids": numpy.zeros_like(ids)}
        vectors[batch] = (network.run(None, inputs)[0] * mask[:, :, None]).sum(axis=1)
    return vectors / numpy.linalg.norm(vectors, axis=1, keepdims=True)


def vectors_of(entries):
    """The vectors of their definitions; those of earlier runs are kept in files."""
    CACHE.mkdir(parents=True, exist_ok=True)
    parts = []
    for start in range(0, len(entries), PART):
        texts = [text for _, text in entries[start : start + PART]]
        file = CACHE / f"{digest(MODEL + ''.join(texts))[:16]}.npy"
        if not file.exists():
            print(f"embedding: {start:,} of {len(entries):,}", file=sys.stderr)
            partial = file.with_suffix(".partial.npy")
            numpy.save(partial, embed(texts))
            partial.rename(file)
        parts.append(numpy.load(file))
    return numpy.concatenate(parts)
