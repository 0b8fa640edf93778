// Our scheduler and kubelet: where a pod goes, when its container starts and ends, and whether it is ready.

package kubernetes

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"
)

// How often the kubelet looks whether something has changed.
const glance = 200 * time.Millisecond

// runPod is the life of one pod, until it is deleted or the cluster ends.
func (c *cluster) runPod(ctx context.Context, name string) {
	pods := c.api.CoreV1().Pods(namespace)
	change(pods, name, func(pod *core.Pod) { pod.Labels[core.LabelTopologyZone] = c.schedule(name) })
	for pause(ctx, glance) {
		hasPower, pod := c.hasPower(name), get(pods, name) // in this order: one deleted in the dark never starts
		if pod.DeletionTimestamp != nil {
			check(pods.Delete(background, name, *meta.NewDeleteOptions(0)))
			return
		}
		if hasPower {
			c.runContainer(ctx, pod)
		}
	}
}

// schedule chooses the zone of the pod's volume, or else the one with the fewest volumes.
func (c *cluster) schedule(pod string) string {
	c.lock.Lock()
	defer c.lock.Unlock()
	if c.zones[pod] == "" {
		count := map[string]int{}
		for _, zone := range c.zones {
			count[zone]++
		}
		emptier := func(a, b string) int { return count[a] - count[b] }
		c.zones[pod] = slices.MinFunc([]string{"zone-a", "zone-b", "zone-c"}, emptier)
	}
	return c.zones[pod]
}

// runContainer runs the pod's container once, at a new address.
func (c *cluster) runContainer(ctx context.Context, pod *core.Pod) {
	box := c.startContainer(pod)
	c.note(pod.Name, "started at %s in %s", box.place.address, pod.Labels[core.LabelTopologyZone])
	c.locked(func() { c.containers[pod.Name] = box })
	c.report(box, core.ConditionFalse)

	probing := make(chan struct{})
	go func() {
		defer close(probing)
		c.probeAll(box)
	}()
	c.supervise(ctx, box)
	<-probing

	box.place.remove()
	c.report(box, core.ConditionFalse)
	c.note(pod.Name, "ended: %v", box.runc.ProcessState)
	c.locked(func() { delete(c.containers, pod.Name) })
}

// supervise returns when the container has ended.
func (c *cluster) supervise(ctx context.Context, box *container) {
	name := box.pod.Name
	grace := time.Duration(*box.pod.Spec.TerminationGracePeriodSeconds) * time.Second
	var told time.Time
	for pause(box.life, glance) {
		c.refreshSecrets(box)
		switch {
		case ctx.Err() != nil || !c.hasPower(name):
			box.place.unplug() // first, so that nobody hears its connections close
			box.kill()
			return
		case told.IsZero():
			if get(c.api.CoreV1().Pods(namespace), name).DeletionTimestamp != nil && box.signal("TERM") {
				c.note(name, "told to stop")
				told = time.Now()
			}
		case time.Since(told) > grace:
			c.accident(name, "outlived its grace period")
			box.kill()
		}
	}
	if !box.runc.ProcessState.Success() {
		c.accident(name, box.runc.ProcessState.String())
	}
}

// probeAll probes as the pod says, until the container has ended.
func (c *cluster) probeAll(box *container) {
	written := box.pod.Spec.Containers[0]
	if !c.probeUntil(box, written.StartupProbe, func(bool) bool { return true }) {
		c.killUnhealthy(box, "startup")
		return
	}
	go func() {
		c.probeUntil(box, written.LivenessProbe, func(passed bool) bool { return !passed })
		c.killUnhealthy(box, "liveness")
	}()
	for c.probeUntil(box, written.ReadinessProbe, func(passed bool) bool { return passed }) {
		c.report(box, core.ConditionTrue)
		c.probeUntil(box, written.ReadinessProbe, func(passed bool) bool { return !passed })
		c.report(box, core.ConditionFalse)
	}
}

// probeUntil returns the first verdict that is awaited, or false when the container ends. One success is a verdict,
// and so are as many failures in a row as the probe allows.
func (c *cluster) probeUntil(box *container, probe *core.Probe, awaited func(passed bool) bool) bool {
	failures, last := int32(0), ""
	for wait := probe.InitialDelaySeconds; pause(box.life, time.Duration(wait)*time.Second); wait = probe.PeriodSeconds {
		passed, answer := ask(box, probe)
		if answer != last {
			c.note(box.pod.Name, "%s: %s", probe.HTTPGet.Path, answer)
		}
		failures, last = failures+1, answer
		if passed {
			failures = 0
		}
		if (passed || failures >= probe.FailureThreshold) && awaited(passed) {
			return passed
		}
	}
	return false
}

// Kubelets check no certificate, and connect anew each time.
var prober = &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}

func ask(box *container, probe *core.Probe) (passed bool, answer string) {
	page := probe.HTTPGet
	url := fmt.Sprintf("%s://%s:%d%s", page.Scheme, box.place.address, portNamed(box.pod, page.Port.StrVal), page.Path)
	client := http.Client{Transport: prober, Timeout: time.Duration(probe.TimeoutSeconds) * time.Second}
	response, err := client.Do(must(http.NewRequestWithContext(box.life, http.MethodGet, url, nil)))
	if err != nil {
		return false, err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return response.StatusCode < 400, strings.TrimSpace(string(body))
}

func portNamed(pod *core.Pod, name string) int32 {
	for _, port := range pod.Spec.Containers[0].Ports {
		if port.Name == name {
			return port.ContainerPort
		}
	}
	panic(fmt.Errorf("the pod has no port %q", name))
}

func (c *cluster) killUnhealthy(box *container, probe string) {
	if box.life.Err() == nil {
		c.accident(box.pod.Name, "failed its "+probe+" probe")
		box.kill()
	}
}

// report tells the API how the pod is.
func (c *cluster) report(box *container, ready core.ConditionStatus) {
	change(c.api.CoreV1().Pods(namespace), box.pod.Name, func(pod *core.Pod) {
		pod.Status.Phase, pod.Status.PodIP = core.PodRunning, box.place.address
		podutil.UpdatePodCondition(&pod.Status, &core.PodCondition{Type: core.PodReady, Status: ready})
	})
	c.locked(func() { c.readyFewest = min(c.readyFewest, len(c.readyPods())) })
	c.publishNames()
}

func (c *cluster) readyPods() []core.Pod {
	return slices.DeleteFunc(c.allPods(), func(pod core.Pod) bool {
		return pod.DeletionTimestamp != nil || !podutil.IsPodReady(&pod)
	})
}

// accident fails the case: Kubernetes would start the container again, and so hide it.
func (c *cluster) accident(pod, what string) {
	c.locked(func() { c.accidents = append(c.accidents, pod+": "+what) })
}

func (c *cluster) hasPower(pod string) (has bool) {
	c.locked(func() { has = !c.powerless[pod] })
	return has
}

// containerOf is nil while none runs.
func (c *cluster) containerOf(pod string) (box *container) {
	c.locked(func() { box = c.containers[pod] })
	return box
}
