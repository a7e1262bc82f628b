"""Embeds sentences of doc comments with all-MiniLM-L6-v2, for the part `recall` of the benchmark.

pip install huggingface_hub numpy onnxruntime 'tokenizers<0.23'
python embed.py ~/.cargo/registry/src 130000 > vectors.f32
"""

import random
import re
import sys
from collections import defaultdict
from pathlib import Path

import numpy as np
from huggingface_hub import hf_hub_download
from onnxruntime import InferenceSession
from tokenizers import Tokenizer

MODEL = "Xenova/all-MiniLM-L6-v2"
BATCH = 64


def sentences(folder):
    """Returns the distinct sentences of prose in the doc comments below a folder."""
    found = set()
    for file in Path(folder).rglob("*.rs"):
        for comment in re.findall(r"(?:^ *//[/!].*\n)+", file.read_text(errors="replace"), re.M):
            text = " ".join(re.sub(r"(?m)^ *//[/!]", "", comment).split())
            found.update(it for it in re.split(r"(?<=\.) ", text) if re.fullmatch(r"[A-Z][^{};=/]{20,120}", it))
    return sorted(found)


texts = sentences(sys.argv[1])
random.Random(1).shuffle(texts)
texts = texts[: int(sys.argv[2])]
print(f"embedding {len(texts)} sentences", file=sys.stderr)

session = InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"))
tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
tokenizer.no_padding()

# Sentences of one length need no padding.
by_length = defaultdict(list)
for row, text in enumerate(texts):
    ids = tokenizer.encode(text).ids
    by_length[len(ids)].append((row, ids))

vectors = np.zeros((len(texts), 384), "<f4")
for group in by_length.values():
    for at in range(0, len(group), BATCH):
        rows, ids = map(np.array, zip(*group[at : at + BATCH]))
        inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}
        sums = session.run(None, inputs)[0].sum(axis=1)
        vectors[rows] = sums / np.linalg.norm(sums, axis=1, keepdims=True)
sys.stdout.buffer.write(vectors.tobytes())
