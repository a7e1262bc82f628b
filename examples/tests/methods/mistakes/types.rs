//! Types that lack a trait.

use serde::{Deserialize, Serialize};

struct Plain;

#[derive(Serialize, Deserialize)]
struct Encoded;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Cloned;

#[derive(Debug)]
struct Refusal;

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result { f.write_str("no") }
}

struct Remote;
#[umbel::actor(remote)]
impl Remote {
    pub fn argument(&self, it: Plain) {} //~ is encoded for other nodes or a service
    pub fn answer(&self) -> Plain { Plain } //~ is encoded for other nodes or a service
    pub fn error(&self) -> Result<(), Refusal> { Ok(()) } //~ is encoded for other nodes or a service
    pub fn compared(&self, #[default] it: Cloned) {} //~ needs `Default` and `PartialEq`
    pub fn created(&self, #[default] it: std::net::IpAddr) {} //~ needs `Default` and `PartialEq`
}

struct Service;
#[umbel::actor(service)]
impl Service {
    pub fn argument(&self, it: Encoded) {} //~ its argument `Encoded` needs `Clone`
    pub fn answer(&self) -> Encoded { Encoded } //~ a service returns `Encoded`, so it needs `Clone`
    pub fn error(&self) -> Result<(), Refusal> { Ok(()) } //~ is encoded for other nodes or a service
}

struct Tools;
#[umbel::actor(tools)]
impl Tools {
    pub fn argument(&self, it: Cloned) {} //~ derive `schemars::JsonSchema`
}

struct Local;
#[umbel::actor]
impl Local { //~
    pub fn error(&self) -> Result<(), Plain> { Ok(()) } //~ implement `Display`, or return a `String`
    fn stopped(&self) -> bool { true } //~ a hook cannot return `bool`
}

struct Cart(u8);
#[umbel::actor(entity(key = String))] //~ derive `Default`
impl Cart {
    pub fn get(&self) -> u8 { self.0 }
    #[local]
    fn flush(&self, it: Plain) {} //~ also those with `#[local]`
    fn failed(&self, reason: String) {} //~ an entity has no hook `failed`
}

mod search {
    struct Result;
    struct Index;
    #[umbel::actor]
    impl Index { //~
        pub fn find(&self) -> Result { Result } //~ import this type under another one
    }
}
