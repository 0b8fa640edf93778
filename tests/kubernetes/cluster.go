// Package kubernetes runs the rendered Helm chart without a Kubernetes cluster.
//
//	manifests ──▶ API in memory ◀──▶ the original StatefulSet and disruption controllers   api.go
//	                   ▲
//	                   └──▶ our scheduler and kubelet ──▶ runc ──▶ the image   kubelet.go, container.go, volumes.go
//	gocql ──▶ our name server, and a network namespace for each pod          load.go, names.go, network.go
//
// It counts on the namespaces of run.sh: what it makes below /run and in the network is never taken away.
package kubernetes

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"k8s.io/client-go/kubernetes/fake"
)

const (
	manifests = "/run/manifests" // where run.sh has rendered the chart
	namespace = "quorate"
	superuser = "ada"
	password  = "a $(password) of hers"

	// How long anything may take. Generous: the machine may have other work.
	patience = 4 * time.Minute
)

var background = context.Background()

// cluster is one Kubernetes with one Quorate in it. Several run side by side.
type cluster struct {
	number  int
	folder  string
	api     *fake.Clientset
	network *network
	log     *os.File // what happened to the pods, and what they said
	pods    sync.WaitGroup

	lock           sync.Mutex
	containers     map[string]*container // those that run, by their pod's name
	zones          map[string]string     // where the volume of each pod is
	powerless      map[string]bool       // pods whose machine is off
	readyFewest    int                   // the fewest pods that were ready at a time
	namesPublished chan struct{}         // closed when the last change of names is known to all
	accidents      []string              // containers that crashed, or had to be killed

	// Of the one load that runs at a time.
	rowsTried        int
	rowsAcknowledged []int
}

// newCluster starts an empty Kubernetes, which runs until ctx ends.
func newCluster(ctx context.Context, number int) *cluster {
	folder := fmt.Sprint("/run/cluster-", number)
	check(os.Mkdir(folder, 0o755))
	c := &cluster{
		number:     number,
		folder:     folder,
		api:        newAPI(),
		network:    newNetwork(number),
		log:        must(os.Create(filepath.Join(folder, "log"))),
		containers: map[string]*container{},
		zones:      map[string]string{},
		powerless:  map[string]bool{},
	}
	c.startControllers(ctx)
	return c
}

// note adds a line to the log, with the time as the nodes write it.
func (c *cluster) note(who, format string, values ...any) {
	now := time.Now().UTC().Format("2006-01-02T15:04:05.000000Z")
	fmt.Fprintf(c.log, "%s: %s  **** %s\n", who, now, fmt.Sprintf(format, values...))
}

func (c *cluster) locked(do func()) {
	c.lock.Lock()
	defer c.lock.Unlock()
	do()
}

// run runs a program to its end. The command is split at spaces.
func run(format string, values ...any) {
	words := strings.Fields(fmt.Sprintf(format, values...))
	if said, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
		panic(fmt.Errorf("%v: %w: %s", words, err, said))
	}
}

// pause waits so long, and says whether ctx still lasts.
func pause(ctx context.Context, duration time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(duration):
	}
	return ctx.Err() == nil
}

// check and must are for faults of the runner itself, not of what it tests.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
