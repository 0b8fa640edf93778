// A pod's container: the image under runc, with the environment, rights and memory that the manifest gives it.

package kubernetes

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	oci "github.com/opencontainers/runtime-spec/specs-go"
	core "k8s.io/api/core/v1"
	"k8s.io/kubernetes/pkg/fieldpath"
	"k8s.io/kubernetes/third_party/forked/golang/expansion"
)

// Where run.sh has unpacked the image.
const image = "/run/image"

type container struct {
	pod    *core.Pod
	place  place // its name is the container's too
	folder string
	runc   *exec.Cmd
	life   context.Context // ends with the process
}

func (c *cluster) startContainer(pod *core.Pod) *container {
	place := c.network.newPlace(pod.Name)
	life, end := context.WithCancel(background)
	box := &container{pod: pod, place: place, folder: filepath.Join(c.folder, place.name), life: life}
	check(os.Mkdir(box.folder, 0o755))
	check(os.WriteFile(filepath.Join(box.folder, "config.json"), must(json.Marshal(c.describe(box))), 0o600))

	box.runc = exec.Command("runc", "run", "--no-new-keyring", "--bundle", box.folder, place.name)
	lines := bufio.NewScanner(must(box.runc.StdoutPipe()))
	box.runc.Stderr = box.runc.Stdout
	check(box.runc.Start())
	go func() {
		defer end()
		for lines.Scan() {
			fmt.Fprintf(c.log, "%s: %s\n", pod.Name, lines.Text())
		}
		_ = box.runc.Wait() // the kubelet reads the status
	}()
	return box
}

// describe adds what the pod says to what the image says.
func (c *cluster) describe(box *container) (spec oci.Spec) {
	pod, written := box.pod.Spec, box.pod.Spec.Containers[0]
	unknown := len(pod.Containers[1:]) + len(pod.InitContainers) + len(written.Command) + len(written.Args) + len(written.EnvFrom)
	if unknown > 0 || written.Lifecycle != nil {
		panic("the runner knows one container with the image's command, without hooks or envFrom")
	}
	check(json.Unmarshal(must(os.ReadFile(filepath.Join(image, "config.json"))), &spec))
	spec.Hostname = pod.Hostname
	spec.Mounts = append(spec.Mounts, c.mounts(box)...)
	spec.Process.Env = append(spec.Process.Env, c.environment(box.pod)...)
	spec.Process.Terminal, spec.Process.Rlimits = false, nil

	who, rights := pod.SecurityContext, written.SecurityContext
	spec.Root = &oci.Root{Path: filepath.Join(image, "rootfs"), Readonly: *rights.ReadOnlyRootFilesystem}
	spec.Process.User = oci.User{
		UID: uint32(*who.RunAsUser), GID: uint32(*who.RunAsGroup), AdditionalGids: []uint32{uint32(*who.FSGroup)},
	}
	spec.Process.NoNewPrivileges = !*rights.AllowPrivilegeEscalation
	if slices.Contains(rights.Capabilities.Drop, "ALL") {
		spec.Process.Capabilities = &oci.LinuxCapabilities{}
	}

	spec.Linux.CgroupsPath = os.Getenv("QUORATE_CGROUP_PREFIX") + box.place.name
	spec.Linux.Resources.Memory = &oci.LinuxMemory{Limit: new(written.Resources.Limits.Memory().Value())}
	for i, space := range spec.Linux.Namespaces {
		if space.Type == oci.NetworkNamespace {
			spec.Linux.Namespaces[i].Path = filepath.Join("/run/netns", box.place.name)
		}
	}
	return spec
}

func (c *cluster) environment(pod *core.Pod) (all []string) {
	known := map[string]string{}
	for _, variable := range pod.Spec.Containers[0].Env {
		var value string
		switch from := variable.ValueFrom; {
		case from == nil:
			value = expansion.Expand(variable.Value, expansion.MappingFuncFor(known))
		case from.FieldRef != nil:
			value = must(fieldpath.ExtractFieldPathAsString(pod, from.FieldRef.FieldPath))
		case c.isOmitted(from.SecretKeyRef.Name, from.SecretKeyRef.Optional):
			continue
		default:
			value = string(c.secret(from.SecretKeyRef.Name).Data[from.SecretKeyRef.Key])
		}
		known[variable.Name] = value
		all = append(all, variable.Name+"="+value)
	}
	return all
}

// signal says whether it arrived: not while runc still sets the container up, nor after its end.
func (box *container) signal(name string) bool {
	return exec.Command("runc", "kill", box.place.name, name).Run() == nil
}

func (box *container) kill() {
	for alive := true; alive; alive = pause(box.life, glance) {
		box.signal("KILL")
	}
}

// exec is `kubectl exec`.
func (c *cluster) exec(pod string, command ...string) ([]byte, error) {
	box := c.containerOf(pod)
	if box == nil {
		return nil, fmt.Errorf("%s does not run", pod)
	}
	ctx, cancel := context.WithTimeout(background, patience)
	defer cancel()
	var complaint strings.Builder
	runc := exec.CommandContext(ctx, "runc", append([]string{"exec", box.place.name}, command...)...)
	runc.Stderr = &complaint
	said, err := runc.Output()
	if err != nil {
		return nil, fmt.Errorf("%v in %s: %w: %s%s", command, pod, err, said, &complaint)
	}
	return said, nil
}
