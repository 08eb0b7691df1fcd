//! UDP sockets.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;

use super::errors::number;
use super::tasks::Task;
use super::{World, first_ready, narrowed};
use crate::linux::erased::UdpSocket;
use crate::linux::wire::{Handle, Operation, Outcome};

impl World {
    pub(super) fn bind_datagrams(&self, socket: Handle, address: SocketAddr, also: Vec<IpAddr>) {
        let binding = self.providers.network().bind_udp(narrowed(address, &also));
        let world = self.clone();
        self.add(socket, |incoming, outgoing| {
            let task = async move {
                world.closing.wait_until_free(address.port()).await;
                let first = match binding.await {
                    Ok(bound) => bound,
                    Err(error) => return world.report_bound(socket, Err(error)),
                };
                let (local, mut bound) = (first.local_addr(), vec![first]);
                for ip in also {
                    let Ok(local) = &local else { break };
                    // If this fails, the first socket takes these datagrams already.
                    bound.extend(world.providers.network().bind_udp((ip, local.port()).into()).await);
                }
                world.report_bound(socket, local.map(|local| (address.ip(), local.port()).into()));
                let bound = Rc::new(bound);
                let (receivers, receiving) = (Rc::clone(&bound), world.clone());
                let receive = async move {
                    loop {
                        incoming.next().await;
                        let each =
                            receivers.iter().map(|it| it.recv_from(Vec::with_capacity(DATAGRAM_BYTES_MAX)));
                        let (result, bytes) = first_ready(each).await;
                        let datagram = result.map(|(_, source)| (source, bytes.into()));
                        receiving.report(socket, Outcome::Datagram(datagram.map_err(|error| number(&error))));
                    }
                };
                let receiver = Task::spawn(&world.providers, "receive datagrams", receive);
                while let Operation::SendDatagram { target, detects_refusal, bytes } = outgoing.next().await {
                    // A closed socket cannot see a refusal, and must not wait for a port that it holds itself.
                    let detects_refusal = detects_refusal && world.sockets.borrow().contains_key(&socket);
                    let sent = world.send_datagram(&bound, target, detects_refusal, bytes).await;
                    world.report(socket, Outcome::Sent(sent.map_err(|error| number(&error))));
                }
                receiver.end().await;
            };
            [None, Some(Task::spawn(&self.providers, "send datagrams", task))]
        });
    }

    /// Sends from the one of these sockets that can reach `target`.
    async fn send_datagram(
        &self,
        sockets: &[Box<dyn UdpSocket>],
        target: SocketAddr,
        detects_refusal: bool,
        bytes: Vec<u8>,
    ) -> io::Result<usize> {
        // Providers report no ICMP errors. But an address that can be bound has no socket.
        if detects_refusal {
            self.closing.wait_until_free(target.port()).await;
            if self.providers.network().bind_udp(target).await.is_ok() {
                return Err(ErrorKind::ConnectionRefused.into());
            }
        }
        let reaches = |local: SocketAddr| {
            local.is_ipv4() == target.is_ipv4() && (target.ip().is_loopback() || !local.ip().is_loopback())
        };
        let socket =
            sockets.iter().find(|socket| socket.local_addr().is_ok_and(reaches)).unwrap_or(&sockets[0]);
        socket.send_to(bytes, target).await.0
    }
}

const DATAGRAM_BYTES_MAX: usize = 65_507;
