// What happens to a database on Kubernetes. After each case every acknowledged write must be there.

package kubernetes

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
	"github.com/go-logr/logr"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	"k8s.io/klog/v2"
)

type story []struct {
	name string
	play func(operator)
}

// Each story has a cluster of its own. run.sh reads the names here when it must skip them.
var stories = []story{
	{
		{"founding", founding},
		{"renewed secret", renewedSecret},
		{"rolling update under load", rollingUpdate},
		{"eviction held back by the budget", eviction},
	},
	{
		{"all pods killed at once", allKilled},
		{"crossed addresses", crossedAddresses},
	},
	{
		{"a lost volume", lostVolume},
	},
	{
		{"a lost volume after a power cut", lostVolumeAfterPowerCut},
	},
	{
		{"up and down again", upAndDown},
	},
}

var three = []string{"quorate-0", "quorate-1", "quorate-2"}

func TestKubernetes(t *testing.T) {
	if os.Getpid() != 1 {
		t.Skip("it changes the network, and so runs only in the namespaces of run.sh")
	}
	klog.SetLogger(logr.Discard())
	startNameServer()
	for i, cases := range stories {
		t.Run(fmt.Sprint("cluster ", i+1), func(t *testing.T) {
			t.Parallel()
			tell(t, newCluster(t.Context(), i+1), cases)
		})
	}
}

func tell(whole *testing.T, c *cluster, cases story) {
	whole.Cleanup(c.pods.Wait)
	for _, one := range cases {
		whole.Run(one.name, func(t *testing.T) {
			if whole.Failed() {
				t.Skip("an earlier case on this cluster has failed")
			}
			o := operator{t, c}
			if len(c.allPods()) == 0 {
				o.install()
			}
			c.note("case", "%s", one.name)
			one.play(o)
			o.expectAddresses()
			o.expectRows(c.driver(), gocql.Quorum, c.rowsAcknowledged)
		})
	}
	if whole.Failed() || os.Getenv("QUORATE_POD_LOGS") != "" {
		whole.Logf("the pods' logs:\n%s", must(os.ReadFile(c.log.Name())))
	}
}

func founding(o operator) {
	var racks []string
	for _, node := range o.settled() {
		racks = append(racks, node.Rack)
	}
	slices.Sort(racks)
	o.expect(want(slices.Equal(racks, []string{"zone-a", "zone-b", "zone-c"}), "the racks are %v", racks))
	_, err := o.exec("quorate-1", "quorate", "shell", "--host", "quorate-client", "-e", "SELECT * FROM shop.rows LIMIT 1")
	o.expect(err)
}

// Every port shows the new certificate. A pod that started anew would have lost the address that is asked.
func renewedSecret(o operator) {
	files, pods := o.newCertificate(), o.allPods()
	renewed, _ := pem.Decode(files["tls.crt"])
	asNode := o.trust()
	asNode.Certificates = []tls.Certificate{must(tls.X509KeyPair(files["tls.crt"], files["tls.key"]))}
	o.unnoticed(func() {
		change(o.api.CoreV1().Secrets(namespace), "quorate-tls", func(secret *core.Secret) { secret.Data = files })
		for _, pod := range pods {
			for _, port := range pod.Spec.Containers[0].Ports {
				o.until(pod.Name+" shows the new certificate at its port "+port.Name, func() error {
					connection, err := tls.Dial("tcp", fmt.Sprint(pod.Status.PodIP, ":", port.ContainerPort), asNode)
					if err != nil {
						return err
					}
					defer connection.Close()
					shown := connection.ConnectionState().PeerCertificates[0]
					return want(bytes.Equal(shown.Raw, renewed.Bytes), "it shows the old one")
				})
			}
		}
	})
}

// In the end no address is left of those that the driver began with.
func rollingUpdate(o operator) {
	before, pods := o.settled(), o.allPods()
	o.unnoticed(func() {
		o.changeSet(func(set *apps.StatefulSetSpec) {
			node := &set.Template.Spec.Containers[0]
			node.Env = append(node.Env, core.EnvVar{Name: "QUORATE_PAGE_SIZE", Value: "1000"})
		})
		o.expectMembers(before)
	})
	for _, pod := range pods {
		o.expect(want(o.addressOf(pod.Name) != pod.Status.PodIP, "%s was not started anew", pod.Name))
	}
}

// Two machines are drained at once: the second pod goes only when the first is back.
func eviction(o operator) {
	before := o.settled()
	o.unnoticed(func() {
		o.until("the first pod is evicted", func() error { return o.evict("quorate-0") })
		o.expect(want(o.evict("quorate-1") == errBudget, "two pods were evicted at once"))
		o.until("the second pod is evicted", func() error { return o.evict("quorate-1") })
		o.expectMembers(before)
	})
}

// Nobody knows anybody's address afterwards; the driver has only the name of the Service.
func allKilled(o operator) {
	before := o.settled()
	o.underLoad(func() {
		o.cutPower(three...)
		o.restorePower(three...)
		o.expectMembers(before)
	})
}

// Two pods come back at each other's address, with a certificate that fits both. They already serve while the third
// has heard of only one change: for it, both names lead to quorate-2.
func crossedAddresses(o operator) {
	before := o.settled()
	o.underLoad(func() {
		o.network.promised.Store("quorate-1", o.addressOf("quorate-2"))
		o.network.promised.Store("quorate-2", o.addressOf("quorate-1"))
		o.cutPower("quorate-1", "quorate-2")
		cached := o.names()
		cached[o.fullName("quorate-2.quorate")+"."] = []string{o.addressOf("quorate-1")}
		o.keepNames("quorate-0", cached, 15*time.Second)
		o.restorePower("quorate-1", "quorate-2")
		o.expectMembers(before)
	})
}

func lostVolume(o operator) {
	before := o.settled()
	o.underLoad(func() {
		o.cutPower("quorate-1")
		o.loseVolume("quorate-1")
		o.restorePower("quorate-1")
		o.expectMembers(before, "quorate-1")
	})
	// The new node has the old rows itself: nobody has read them since, and now nobody else can answer.
	o.cutPower("quorate-0", "quorate-2")
	o.expectRows(o.driverOf("quorate-1"), gocql.One, o.rowsAcknowledged[:firstRows])
	o.restorePower("quorate-0", "quorate-2")
}

// The pod that founded the cluster comes back first, empty, and hears of nobody. It must not found another.
func lostVolumeAfterPowerCut(o operator) {
	before := o.settled()
	o.underLoad(func() {
		o.cutPower(three...)
		o.loseVolume("quorate-0")
		o.restorePower("quorate-0")
		time.Sleep(20 * time.Second)
		o.expect(want(len(o.readyPods()) == 0, "the empty pod is ready by itself"))
		o.restorePower("quorate-1", "quorate-2")
		o.expectMembers(before, "quorate-0")
	})
}

// Up to five, down to three, and up again over the claim of a node that has left.
func upAndDown(o operator) {
	claims := o.api.CoreV1().PersistentVolumeClaims(namespace)
	o.unnoticed(func() {
		five := o.scale(5)
		kept := get(claims, "data-quorate-3").UID
		for last := int32(4); last >= 3; last-- {
			_, err := o.exec("quorate-0", "quorate", "admin", "apply", "leave", fmt.Sprint("quorate-", last))
			o.expect(err)
			o.scale(last)
		}
		o.scale(4)
		o.expectMembers(five, "quorate-3")
		o.expect(want(get(claims, "data-quorate-3").UID == kept, "the claim was not kept"))
	})
}
