//! `foca-node node` is a member of foca among 1,000, on a plain UDP socket. It prints its port, and
//! ends with its standard input. `foca-node pings PORT` writes the blaster's load for that node.
//! `foca-node busy` is the same member, but keeps its queue of updates full.

use std::io::{Write, stdin, stdout};
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::time::Duration;

use foca::{
    Codec, Config, Foca, Header, Identity, Member, Message, NoCustomBroadcast, Notification,
    PostcardCodec, Runtime, State, Timer,
};
use rand::{SeedableRng, rngs::SmallRng};

const MEMBERS: u16 = 1000;
/// The blaster is the first member, which is the best case for foca's linear search.
const BLASTER_PORT: u16 = 10001;

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
struct Id(SocketAddrV4);

impl Identity for Id {
    type Addr = SocketAddrV4;

    fn renew(&self) -> Option<Self> {
        None
    }

    fn addr(&self) -> SocketAddrV4 {
        self.0
    }

    fn win_addr_conflict(&self, _: &Self) -> bool {
        false
    }
}

fn at(port: u16) -> Id {
    Id(SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))
}

/// Runs no timers, so the node only answers, like the others in the benchmark.
struct Sender<'a>(&'a UdpSocket);

impl Runtime<Id> for Sender<'_> {
    fn notify(&mut self, _: Notification<'_, Id>) {}

    fn send_to(&mut self, to: Id, data: &[u8]) {
        let _ = self.0.send_to(data, to.0); // the blaster counts what is lost
    }

    fn submit_after(&mut self, _: Timer<Id>, _: Duration) {}
}

fn write_pings(port: u16) {
    for number in 0..=u8::MAX {
        let header = Header {
            src: at(BLASTER_PORT),
            src_incarnation: 0,
            dst: at(port),
            message: Message::Ping(number),
        };
        let mut packet = Vec::new();
        PostcardCodec.encode_header(&header, &mut packet).unwrap();
        let length = (packet.len() as u32).to_le_bytes();
        stdout()
            .write_all(&[&length[..], &packet].concat())
            .unwrap();
    }
}

fn run_node(busy: bool) {
    let socket = UdpSocket::bind(at(0).0).unwrap();
    let port = socket.local_addr().unwrap().port();
    let mut config = Config::new_lan(u32::from(MEMBERS).try_into().unwrap());
    config.max_transmissions = u8::MAX.try_into().unwrap(); // so that refills cost little
    let random = SmallRng::seed_from_u64(7);
    let mut node =
        Foca::<Id, _, _, NoCustomBroadcast>::new(at(port), config, random, PostcardCodec);
    let members = (0..MEMBERS).map(|number| Member::alive(at(BLASTER_PORT + number)));
    node.apply_many(members, false, Sender(&socket)).unwrap();
    println!("{{\"port\": {port}}}");
    std::thread::spawn(|| {
        stdin().lines().count();
        std::process::exit(0)
    });
    let mut buffer = [0; 1500];
    let mut incarnation = 0;
    while let Ok(size) = socket.recv(&mut buffer) {
        if busy && node.updates_backlog() < usize::from(MEMBERS / 2) {
            incarnation += 1;
            let news = (0..MEMBERS)
                .map(|number| Member::new(at(BLASTER_PORT + number), incarnation, State::Alive));
            node.apply_many(news, true, Sender(&socket)).unwrap();
        }
        node.handle_data(&buffer[..size], Sender(&socket)).unwrap();
    }
}

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [mode @ ("node" | "busy")] => run_node(mode == "busy"),
        ["pings", port] => write_pings(port.parse().unwrap()),
        _ => panic!("usage: foca-node node | busy | pings PORT"),
    }
}
