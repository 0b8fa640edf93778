// What is mounted into a container: claims, secrets, and the files by which names are resolved.

package kubernetes

import (
	"fmt"
	"os"
	"path/filepath"

	oci "github.com/opencontainers/runtime-spec/specs-go"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func (c *cluster) mounts(box *container) (all []oci.Mount) {
	bind := func(source, destination string, options ...string) {
		all = append(all, oci.Mount{Type: "bind", Source: source, Destination: destination, Options: append(options, "bind")})
	}
	for name, text := range c.resolverFiles(box) {
		check(os.WriteFile(filepath.Join(box.folder, name), []byte(text), 0o644))
		bind(filepath.Join(box.folder, name), filepath.Join("/etc", name), "ro")
	}
	c.refreshSecrets(box)
	volumes := map[string]core.Volume{}
	for _, volume := range box.pod.Spec.Volumes {
		volumes[volume.Name] = volume
	}
	for _, mount := range box.pod.Spec.Containers[0].VolumeMounts {
		if claim := volumes[mount.Name].PersistentVolumeClaim; claim != nil {
			bind(c.provide(claim.ClaimName, *box.pod.Spec.SecurityContext.FSGroup), mount.MountPath)
		} else {
			bind(filepath.Join(box.folder, mount.Name, mount.SubPath), mount.MountPath, "ro")
		}
	}
	return all
}

// provide returns the folder of a claim. A new claim gets a small file system in memory that looks like a new disk:
// root's, open to the pod's group, and not quite empty.
func (c *cluster) provide(claim string, group int64) string {
	folder := filepath.Join(c.folder, string(get(c.api.CoreV1().PersistentVolumeClaims(namespace), claim).UID))
	if os.Mkdir(folder, 0o755) == nil {
		run("mount -t tmpfs -o size=2g,mode=2775,gid=%d volume %s", group, folder)
		check(os.Mkdir(filepath.Join(folder, "lost+found"), 0o700))
	}
	return folder
}

func (c *cluster) refreshSecrets(box *container) {
	for _, volume := range box.pod.Spec.Volumes {
		if source := volume.Secret; source != nil {
			folder, group := filepath.Join(box.folder, volume.Name), int(*box.pod.Spec.SecurityContext.FSGroup)
			if c.isOmitted(source.SecretName, source.Optional) {
				check(os.MkdirAll(folder, 0o755))
				continue
			}
			writeSecret(c.secret(source.SecretName), folder, os.FileMode(*source.DefaultMode), group)
		}
	}
}

// writeSecret lays a secret out as kubelets do. No file ever changes: each is a link through `..data`, which is
// turned to the folder of the new version.
func writeSecret(secret *core.Secret, folder string, mode os.FileMode, group int) {
	data, version := filepath.Join(folder, "..data"), fmt.Sprint("..", secret.ResourceVersion)
	former, _ := os.Readlink(data)
	if former == version {
		return
	}
	check(os.MkdirAll(filepath.Join(folder, version), 0o755))
	for name, content := range secret.Data {
		check(os.WriteFile(filepath.Join(folder, version, name), content, mode))
		check(os.Chown(filepath.Join(folder, version, name), 0, group))
		if former == "" {
			check(os.Symlink(filepath.Join("..data", name), filepath.Join(folder, name)))
		}
	}
	check(os.Symlink(version, data+"_tmp"))
	check(os.Rename(data+"_tmp", data))
	if former != "" {
		check(os.RemoveAll(filepath.Join(folder, former)))
	}
}

func (c *cluster) secret(name string) *core.Secret {
	return get(c.api.CoreV1().Secrets(namespace), name)
}

// isOmitted reports whether a secret is optional and does not exist.
func (c *cluster) isOmitted(name string, optional *bool) bool {
	_, err := c.api.CoreV1().Secrets(namespace).Get(background, name, meta.GetOptions{})
	return err != nil && optional != nil && *optional
}
