// The words in which the cases are told: what an operator does, suffers and looks at.

package kubernetes

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// So many rows are written at ALL when a cluster is new.
const firstRows = 200

// operator is one case at work on a cluster.
type operator struct {
	*testing.T
	*cluster
}

// install follows docs/reference/kubernetes.md, and writes the first rows.
func (o operator) install() {
	for name, data := range map[string]map[string][]byte{
		"quorate-superuser": {"username": []byte(superuser), "password": []byte(password)},
		"quorate-tls":       o.newCertificate(),
	} {
		secret := &core.Secret{ObjectMeta: meta.ObjectMeta{Name: name}, Data: data}
		must(o.api.CoreV1().Secrets(namespace).Create(background, secret, meta.CreateOptions{}))
	}
	o.apply()
	o.settled()
	o.until("the shell makes a table", func() error {
		_, err := o.exec("quorate-0", "quorate", "shell", "-e", `
			CREATE KEYSPACE IF NOT EXISTS shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3};
			CREATE TABLE IF NOT EXISTS shop.rows (n int PRIMARY KEY, v text);`)
		return err
	})
	session := o.connect(o.driver())
	defer session.Close()
	for n := 1; n <= firstRows; n++ {
		o.until("all replicas take a row", session.Query(insert, n, valueOf(n)).Consistency(gocql.All).Exec)
		o.rowsTried, o.rowsAcknowledged = n, append(o.rowsAcknowledged, n)
	}
}

func (o operator) newCertificate() map[string][]byte {
	run("%s/certificate.sh %s", manifests, o.folder)
	files := map[string][]byte{}
	for _, path := range must(filepath.Glob(filepath.Join(o.folder, "secret", "*"))) {
		files[filepath.Base(path)] = must(os.ReadFile(path))
	}
	return files
}

func (o operator) changeSet(edit func(*apps.StatefulSetSpec)) {
	change(o.api.AppsV1().StatefulSets(namespace), "quorate", func(set *apps.StatefulSet) { edit(&set.Spec) })
}

func (o operator) scale(replicas int32) members {
	o.changeSet(func(set *apps.StatefulSetSpec) { set.Replicas = &replicas })
	return o.settled()
}

// cutPower kills the pods without a word to their peers, and keeps them from starting.
func (o operator) cutPower(pods ...string) {
	o.locked(func() {
		for _, pod := range pods {
			o.powerless[pod] = true
		}
	})
	for _, pod := range pods {
		o.until(pod+" is dead", func() error { return want(o.containerOf(pod) == nil, "it runs") })
	}
}

func (o operator) restorePower(pods ...string) {
	o.locked(func() {
		for _, pod := range pods {
			delete(o.powerless, pod)
		}
	})
}

// loseVolume deletes the claim and the pod, which has no power; the controller makes both anew.
func (o operator) loseVolume(pod string) {
	check(o.api.CoreV1().PersistentVolumeClaims(namespace).Delete(background, "data-"+pod, meta.DeleteOptions{}))
	o.locked(func() { delete(o.zones, pod) })
	time.Sleep(time.Second) // the controller's cache should know of the claim first
	o.deletePod(pod)
}

// members are the lines of `quorate admin status`, by the names of their pods.
type members map[string]member

type member struct {
	Up                   bool
	State, Address, Rack string
	HostID               string `json:"host_id"`
}

// settled waits until the set is rolled out and every pod has the same members: one for each pod, all up.
func (o operator) settled() (all members) {
	o.Helper()
	o.until("the cluster is settled", func() error {
		set, ready := get(o.api.AppsV1().StatefulSets(namespace), "quorate"), o.readyPods()
		status, count := set.Status, *set.Spec.Replicas
		if status.ObservedGeneration != set.Generation || status.Replicas != count ||
			status.UpdatedReplicas != count || len(ready) != int(count) {
			return fmt.Errorf("of %d pods %d are ready and %d updated", status.Replicas, len(ready), status.UpdatedReplicas)
		}
		for i, pod := range ready {
			seen, err := o.healthyMembers(pod.Name)
			if err != nil {
				return err
			}
			if len(seen) != len(ready) || i > 0 && !maps.Equal(seen, all) {
				return fmt.Errorf("%s knows %v, another %v", pod.Name, seen, all)
			}
			all = seen
		}
		return nil
	})
	return all
}

func (o operator) healthyMembers(pod string) (members, error) {
	said, err := o.exec(pod, "quorate", "admin", "status", "--output", "json")
	if err != nil {
		return nil, err
	}
	var status struct{ Nodes []member }
	check(json.Unmarshal(said, &status))
	all := members{}
	for _, node := range status.Nodes {
		if !node.Up || node.State != "Normal" {
			return nil, fmt.Errorf("%s says %+v", pod, node)
		}
		name, _, _ := strings.Cut(node.Address, ".")
		all[name] = node
	}
	return all, want(len(all) == len(status.Nodes), "a name is there twice: %s", said)
}

// expectMembers wants the same nodes as before, but for new ones under the names and in the racks of the replaced.
func (o operator) expectMembers(before members, replaced ...string) {
	o.Helper()
	for name, is := range o.settled() {
		if was := before[name]; is.Rack != was.Rack || (is.HostID != was.HostID) != slices.Contains(replaced, name) {
			o.Fatalf("%s was %+v and is %+v; to be replaced: %v", name, was, is, replaced)
		}
	}
}

func (o operator) connect(config *gocql.ClusterConfig) (session *gocql.Session) {
	o.Helper()
	o.until("the driver connects", func() (err error) {
		// A policy serves one session only, even one that failed.
		config.PoolConfig = o.driver().PoolConfig
		session, err = config.CreateSession()
		return err
	})
	return session
}

// underLoad has one session served before the deed and after it, and returns how many requests failed.
func (o operator) underLoad(deed func()) int64 {
	o.Helper()
	session := o.connect(o.driver())
	defer session.Close()
	load := o.startLoad(session)
	defer load.stop()
	awaitService := func() {
		enough := load.served.Load() + 40
		o.until("the driver is served", func() error { return want(load.served.Load() >= enough, "it is not") })
	}
	awaitService()
	deed()
	awaitService()
	o.Logf("%d rows written and read back, %d requests failed", load.served.Load(), load.failed.Load())
	return load.failed.Load()
}

// unnoticed does the deed under load: no request may fail, and two pods are ready at every moment.
func (o operator) unnoticed(deed func()) {
	o.Helper()
	o.locked(func() { o.readyFewest = len(o.readyPods()) })
	o.expect(want(o.underLoad(deed) == 0, "requests have failed"))
	o.locked(func() { o.expect(want(o.readyFewest >= 2, "at one time %d pods were ready", o.readyFewest)) })
}

// expectRows asks again after an error, but not after an answer that lacks rows.
func (o operator) expectRows(config *gocql.ClusterConfig, level gocql.Consistency, rows []int) {
	o.Helper()
	session := o.connect(config)
	defer session.Close()
	var lost []int
	o.until("the table is read", func() (err error) {
		lost, err = missing(session, level, rows)
		return err
	})
	o.expect(want(len(lost) == 0, "of %d acknowledged rows these are lost: %v", len(rows), lost))
}

// expectAddresses wants each node to tell drivers where its peers are now, and where it is itself.
func (o operator) expectAddresses() {
	o.Helper()
	actual := map[string]string{}
	for pod, node := range o.settled() {
		actual[node.HostID] = o.addressOf(pod)
	}
	for _, pod := range o.allPods() {
		session := o.connect(o.driverOf(pod.Name))
		defer session.Close()
		o.until(pod.Name+" tells drivers the pods' addresses", func() error {
			told := map[string]string{}
			for _, table := range []string{"system.local", "system.peers"} {
				rows := session.Query("SELECT host_id, rpc_address FROM " + table).Iter()
				for id, address := "", ""; rows.Scan(&id, &address); {
					told[id] = address
				}
				if err := rows.Close(); err != nil {
					return err
				}
			}
			return want(maps.Equal(told, actual), "it tells %v, not %v", told, actual)
		})
	}
}

// driverOf talks to this pod alone.
func (o operator) driverOf(pod string) *gocql.ClusterConfig {
	config := o.driver()
	config.Hosts = []string{o.addressOf(pod)}
	config.HostFilter = gocql.WhiteListHostFilter(config.Hosts...)
	return config
}

func (o operator) addressOf(pod string) string {
	return get(o.api.CoreV1().Pods(namespace), pod).Status.PodIP
}

// until tries again and again. It fails the case when patience ends, and at once after an accident.
func (o operator) until(what string, try func() error) {
	o.Helper()
	for begun := time.Now(); ; time.Sleep(500 * time.Millisecond) {
		err := try()
		o.locked(func() { o.expect(want(len(o.accidents) == 0, "accidents: %q", o.accidents)) })
		if err == nil {
			return
		}
		if time.Since(begun) > patience {
			o.Fatalf("waited in vain until %s: %v", what, err)
		}
	}
}

func (o operator) expect(err error) {
	o.Helper()
	if err != nil {
		o.Fatal(err)
	}
}

func want(holds bool, otherwise string, values ...any) error {
	if holds {
		return nil
	}
	return fmt.Errorf(otherwise, values...)
}
