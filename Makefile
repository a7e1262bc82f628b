# `verify` never writes to the sources; `fix` does.
.PHONY: verify fix test demo book picture sim chaos hosts moves upgrade bench restate deny

CARGO ?= cargo
export CARGO_INCREMENTAL ?= 1
TARGET = $(or $(CARGO_TARGET_DIR),target)

# An incremental build is optimized less.
bench moves: CARGO_INCREMENTAL = 0

verify:
	$(CARGO) fmt --all --check
	$(CARGO) test -p umbel-house
	$(CARGO) clippy --workspace --all-targets --all-features -- -D warnings
	$(CARGO) clippy -p umbel-sims --all-targets -- -D warnings
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --workspace --all-features --no-deps

fix:
	$(CARGO) clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	$(CARGO) fmt --all

test:
	$(CARGO) test --workspace

demo:
	$(CARGO) run -- demo

# Needs mdBook 0.5 and Python 3.9. `.ci/release book` installs mdBook, and also checks the links.
book:
	PATH="$$PATH:$(abspath $(TARGET))/cold/mdbook/bin" mdbook build docs --dest-dir "$(abspath $(TARGET))/book"

# Renews the picture of the README. Needs Linux, chromium, npm, and the font Inter.
picture:
	$(CARGO) build --bin umbel
	npm install --silent --no-package-lock --prefix $(TARGET)/picture-tools playwright-core@1.66.1
	NODE_PATH=$(TARGET)/picture-tools/node_modules node cluster/console/tests/picture.cjs $(TARGET)/debug/umbel docs/demo.png

sim:
	$(CARGO) run -p umbel-trials -- run --seeds 500

chaos:
	$(CARGO) run -p umbel-trials -- chaos --minutes 10

# Without TRIALS, all run.
moves:
	$(CARGO) build --release -p umbel-hosts
	$(TARGET)/release/umbel-hosts moves $(TRIALS)

# These two need root, iproute2 and nftables.
hosts:
	$(CARGO) build -p umbel-hosts -p umbel-cli
	$(TARGET)/debug/umbel-hosts $(TRIALS)

upgrade:
	.ci/long upgrade stop

RESTATE_VERSION = 1.8.1
RESTATE_FOLDER = $(TARGET)/bench/restate
RESTATE_SERVER ?= $(RESTATE_FOLDER)/bin/restate-server

# Rewrites the tables of the benchmarks. Needs Linux, PostgreSQL, Erlang, wrk and `make restate`. `ARGS=--help` lists the parts.
bench: export RESTATE_SERVER := $(RESTATE_SERVER)
bench:
	$(CARGO) run --release --locked --manifest-path sims/bench/Cargo.toml --target-dir $(TARGET)/bench -- $(ARGS)

# Downloads Restate's server for x86-64, and does not run it. It has the Business Source License. Needs npm.
restate:
	mkdir -p $(RESTATE_FOLDER)
	cd $(RESTATE_FOLDER) && archive=$$(npm pack --loglevel error @restatedev/restate-server-linux-x64@$(RESTATE_VERSION)) \
		&& tar --extract --strip-components 1 --file $$archive && rm $$archive

# Needs cargo-deny. Advisories need a network: `cargo deny check`.
deny:
	$(CARGO) deny check bans licenses sources
