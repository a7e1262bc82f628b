"""Downloads the two models of `.ci/model` from their makers, and writes them into a folder in llama.cpp's format, GGUF.

llama.cpp's own converter needs PyTorch, which is many times larger than both models.
"""
import json
import sys
from pathlib import Path

import gguf
from gguf.utility import SafetensorsLocal
from huggingface_hub import snapshot_download

OUT = Path(sys.argv[1])
Type = gguf.GGMLQuantizationType


def convert(name, repository, architecture, describe):
    files = ["config.json", "tokenizer.json", "model.safetensors"]
    source = Path(snapshot_download(repository, allow_patterns=files, local_dir=OUT / "setup" / name))
    config, tokenizer = (json.loads((source / it).read_bytes()) for it in files[:2])
    layers, heads = config["num_hidden_layers"], config["num_attention_heads"]
    model = gguf.GGUFWriter(OUT / f"{name}.gguf", gguf.MODEL_ARCH_NAMES[architecture])
    model.add_block_count(layers)
    model.add_head_count(heads)
    model.add_context_length(config["max_position_embeddings"])
    model.add_embedding_length(config["hidden_size"])
    model.add_feed_forward_length(config["intermediate_size"])

    ids, controls = tokenizer["model"]["vocab"], {it["content"] for it in tokenizer["added_tokens"]}
    tokens = sorted(ids, key=ids.get)
    model.add_token_types([gguf.TokenType.CONTROL if it in controls else gguf.TokenType.NORMAL for it in tokens])
    spell = describe(model, config, source)
    model.add_token_list([it if it in controls else spell(it) for it in tokens])

    names = gguf.TensorNameMap(architecture, layers)
    for key, tensor in SafetensorsLocal(source / files[2]).tensors.items():
        if key.startswith(("pooler.", "embeddings.position_ids")):
            continue
        weights = gguf.dequantize(tensor.mmap_bytes(), Type[tensor.dtype]).reshape(tensor.shape)
        if key.endswith(("q_proj.weight", "k_proj.weight")):
            # For the rotary embedding, llama.cpp wants the two halves of each head interleaved.
            halves = weights.reshape(-1, 2, config["hidden_size"] // heads // 2, tensor.shape[1])
            weights = halves.transpose(0, 2, 1, 3).reshape(tensor.shape)
        stored = Type.Q8_0 if tensor.dtype == "BF16" and weights.ndim == 2 else Type.F32
        model.add_tensor(names.get_name(key, [".weight", ".bias"]), gguf.quantize(weights, stored), raw_dtype=stored)
    model.write_header_to_file()
    model.write_kv_data_to_file()
    model.write_tensors_to_file()
    model.close()


def llama(model, config, source):
    """Adds the settings of the chat model, and returns its spelling of tokens."""
    model.add_head_count_kv(config["num_key_value_heads"])
    model.add_layer_norm_rms_eps(config["rms_norm_eps"])
    model.add_rope_freq_base(config["rope_theta"])
    model.add_tokenizer_model("gpt2")
    model.add_tokenizer_pre("smollm")
    gguf.SpecialVocab(source, load_merges=True).add_to_gguf(model)
    return str


def bert(model, config, _):
    """Does the same for the embedder. llama.cpp marks the beginning of a word, and BERT its continuation."""
    model.add_causal_attention(False)
    model.add_layer_norm_eps(config["layer_norm_eps"])
    model.add_pooling_type(gguf.PoolingType.MEAN)
    model.add_token_type_count(config["type_vocab_size"])
    model.add_tokenizer_model("bert")
    return lambda token: f"▁{token}".removeprefix("▁##")


convert("chat", "HuggingFaceTB/SmolLM2-135M-Instruct", gguf.MODEL_ARCH.LLAMA, llama)
convert("embeddings", "sentence-transformers/all-MiniLM-L6-v2", gguf.MODEL_ARCH.BERT, bert)
