"""Embeds lines of text with all-MiniLM-L6-v2, for the part `recall` of the benchmark.

pip install huggingface_hub numpy onnxruntime 'tokenizers<0.23'
sort -u sentences.txt | shuf | python embed.py > vectors.f32
"""

import sys

import numpy as np
from huggingface_hub import hf_hub_download
from onnxruntime import InferenceSession
from tokenizers import Tokenizer

MODEL = "Xenova/all-MiniLM-L6-v2"
session = InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"))
tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
tokenizer.no_padding()

for line in sys.stdin:
    ids = np.array([tokenizer.encode(line).ids])
    inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}
    vector = session.run(None, inputs)[0][0].sum(axis=0)
    sys.stdout.buffer.write((vector / np.linalg.norm(vector)).astype("<f4").tobytes())
