// The name server: what headless Services publish, a while late. Each cluster has a domain of its own.

package kubernetes

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	dns "golang.org/x/net/dns/dnsmessage"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

const nameServer = "10.0.0.10"

// So long after a pod's start its name is still unknown, or leads to its former address, as in a cluster's caches.
const nameLag = 3 * time.Second

// records are the addresses of full names.
type records map[string][]string

var (
	published sync.Map // cluster → records
	kept      sync.Map // address of a pod → the older records that it is told
)

// startNameServer also has the runner's own driver ask there.
func startNameServer() {
	run("ip address add %s dev lo", nameServer)
	go serveNames(must(net.ListenPacket("udp", nameServer+":53")))
	net.DefaultResolver.Dial = func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("udp", nameServer+":53")
	}
}

func serveNames(socket net.PacketConn) {
	packet := make([]byte, 1500)
	for {
		size, asker, err := socket.ReadFrom(packet)
		check(err)
		var message dns.Message
		check(message.Unpack(packet[:size]))
		question := message.Questions[0]
		message.Response, message.Authoritative, message.RCode = true, true, dns.RCodeNameError
		for _, address := range lookUp(question.Name.String(), asker.(*net.UDPAddr).IP) {
			message.RCode = dns.RCodeSuccess
			if question.Type == dns.TypeA {
				message.Answers = append(message.Answers, dns.Resource{
					Header: dns.ResourceHeader{Name: question.Name, Class: dns.ClassINET},
					Body:   &dns.AResource{A: netip.MustParseAddr(address).As4()},
				})
			}
		}
		_, _ = socket.WriteTo(must(message.Pack()), asker) // who asked may be gone
	}
}

func lookUp(name string, asker net.IP) (addresses []string) {
	if names, is := kept.Load(asker.String()); is {
		return names.(records)[name]
	}
	for _, names := range published.Range {
		addresses = append(addresses, names.(records)[name]...)
	}
	return addresses
}

// keepNames tells one pod these names for so long: caches do not expire together.
func (c *cluster) keepNames(pod string, names records, duration time.Duration) {
	address := c.containerOf(pod).place.address
	kept.Store(address, names)
	time.AfterFunc(duration, func() { kept.Delete(address) })
}

// publishNames has the name server tell later what is true now.
func (c *cluster) publishNames() {
	c.lock.Lock()
	defer c.lock.Unlock()
	names, former, done := c.names(), c.namesPublished, make(chan struct{})
	c.namesPublished = done
	time.AfterFunc(nameLag, func() {
		if former != nil {
			<-former
		}
		published.Store(c, names)
		close(done)
	})
}

func (c *cluster) names() records {
	names := records{}
	for _, service := range must(c.api.CoreV1().Services(namespace).List(background, meta.ListOptions{})).Items {
		if service.Spec.ClusterIP != core.ClusterIPNone {
			panic("the runner knows only headless Services")
		}
		name, pods := c.fullName(service.Name)+".", c.readyPods()
		if service.Spec.PublishNotReadyAddresses {
			pods = c.allPods()
		}
		for _, pod := range pods {
			if pod.Status.PodIP == "" || !labels.SelectorFromSet(service.Spec.Selector).Matches(labels.Set(pod.Labels)) {
				continue
			}
			names[name] = append(names[name], pod.Status.PodIP)
			if pod.Spec.Subdomain == service.Name {
				names[pod.Spec.Hostname+"."+name] = []string{pod.Status.PodIP}
			}
		}
	}
	return names
}

// resolverFiles are those that a kubelet puts into /etc.
func (c *cluster) resolverFiles(box *container) map[string]string {
	host, service := box.pod.Spec.Hostname, c.fullName(box.pod.Spec.Subdomain)
	search := fmt.Sprintf("%s.svc.%[2]s svc.%[2]s %[2]s", namespace, c.domain())
	return map[string]string{
		"hosts":       fmt.Sprintf("127.0.0.1 localhost\n%s %s.%s %s\n", box.place.address, host, service, host),
		"resolv.conf": fmt.Sprintf("search %s\nnameserver %s\noptions ndots:5\n", search, nameServer),
	}
}

func (c *cluster) fullName(service string) string {
	return fmt.Sprintf("%s.%s.svc.%s", service, namespace, c.domain())
}

func (c *cluster) domain() string {
	return fmt.Sprintf("cluster-%d.test", c.number)
}
