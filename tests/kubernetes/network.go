// The pods' network: a bridge for each cluster, and a namespace with a new address for each start.

package kubernetes

import (
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
)

type network struct {
	number   int
	gateway  string // the runner's own address
	starts   atomic.Int32
	promised sync.Map // pod → the address of its next start, where a case chooses it
}

// place is a network namespace, and the cable of the same name that leads there.
type place struct{ name, address string }

func newNetwork(number int) *network {
	n := &network{number: number, gateway: fmt.Sprintf("10.%d.0.254", number)}
	run("ip link add name pods%d address %s up type bridge", number, hardwareAddress(n.gateway))
	run("ip address add %s/24 dev pods%d", n.gateway, number)
	return n
}

func (n *network) newPlace(pod string) place {
	count := n.starts.Add(1)
	p := place{name: fmt.Sprintf("pod%d-%d", n.number, count), address: fmt.Sprintf("10.%d.0.%d", n.number, count)}
	if address, is := n.promised.LoadAndDelete(pod); is {
		p.address = address.(string)
	}
	run("ip netns add %s", p.name)
	run("ip link add name %s master pods%d up type veth peer name eth0 address %s netns %s",
		p.name, n.number, hardwareAddress(p.address), p.name)
	run("ip -n %s address add %s/24 dev eth0", p.name, p.address)
	run("ip -n %s link set eth0 up", p.name)
	run("ip -n %s link set lo up", p.name)
	run("ip -n %s route add default via %s", p.name, n.gateway)
	return p
}

// hardwareAddress follows from the address, so that whoever takes an address over gets its packets at once.
func hardwareAddress(address string) net.HardwareAddr {
	return append(net.HardwareAddr{2, 0}, netip.MustParseAddr(address).AsSlice()...)
}

func (p place) unplug() {
	run("ip link set %s down", p.name)
}

func (p place) remove() {
	run("ip link delete %s", p.name)
	run("ip netns delete %s", p.name)
}
