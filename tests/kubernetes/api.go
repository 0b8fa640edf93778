// The control plane: client-go's API in memory, what an API server adds to it, and the original controllers.

package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	refusals "k8s.io/apimachinery/pkg/api/errors"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/uuid"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/kubernetes/scheme"
	requests "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/retry"
	defaults "k8s.io/kubernetes/pkg/apis/apps/v1"
	"k8s.io/kubernetes/pkg/controller/disruption"
	"k8s.io/kubernetes/pkg/controller/statefulset"
	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/kyaml/filesys"
)

// server adds what controllers count on: ids, versions, conflicts, and pods that stay until their kubelet lets go.
type server struct {
	lock    sync.Mutex
	store   requests.ObjectTracker
	version int
}

func newAPI() *fake.Clientset {
	api := fake.NewSimpleClientset()
	s := &server{store: api.Tracker(), version: 1}
	api.PrependReactor("*", "*", s.answer)
	return api
}

func (s *server) answer(request requests.Action) (bool, runtime.Object, error) {
	s.lock.Lock()
	defer s.lock.Unlock()
	switch request := request.(type) {
	case requests.CreateActionImpl:
		s.admitNew(request.Object.(meta.Object))
	case requests.UpdateActionImpl:
		if err := s.admitChange(request); err != nil {
			return true, nil, err
		}
	case requests.DeleteActionImpl:
		if request.Resource.Resource == "pods" && request.DeleteOptions.GracePeriodSeconds == nil {
			return true, nil, s.markDeleted(request)
		}
	}
	return requests.ObjectReaction(s.store)(request)
}

func (s *server) admitNew(object meta.Object) {
	object.SetUID(uuid.NewUUID())
	object.SetCreationTimestamp(meta.Now())
	object.SetGeneration(1)
	s.stamp(object)
	switch object := object.(type) {
	case *apps.StatefulSet:
		defaults.SetObjectDefaults_StatefulSet(object)
	case *core.Pod:
		object.Status.Phase = core.PodPending
	}
}

func (s *server) admitChange(request requests.UpdateActionImpl) error {
	object := request.Object.(meta.Object)
	stored, err := s.store.Get(request.Resource, request.Namespace, object.GetName())
	if err != nil {
		return err
	}
	if version := object.GetResourceVersion(); version != "" && version != stored.(meta.Object).GetResourceVersion() {
		return refusals.NewConflict(request.Resource.GroupResource(), object.GetName(), errors.New("changed meanwhile"))
	}
	if set, is := object.(*apps.StatefulSet); is && !reflect.DeepEqual(set.Spec, stored.(*apps.StatefulSet).Spec) {
		set.Generation++
	}
	s.stamp(object)
	return nil
}

func (s *server) markDeleted(request requests.DeleteActionImpl) error {
	stored, err := s.store.Get(request.Resource, request.Namespace, request.Name)
	if err != nil {
		return err
	}
	pod := stored.(*core.Pod)
	pod.DeletionTimestamp = new(meta.Now())
	s.stamp(pod)
	return s.store.Update(request.Resource, pod, request.Namespace)
}

func (s *server) stamp(object meta.Object) {
	s.version++
	object.SetResourceVersion(fmt.Sprint(s.version))
}

// startControllers also hands each new pod to the kubelet.
func (c *cluster) startControllers(ctx context.Context) {
	all := informers.NewSharedInformerFactory(c.api, 0)
	ofCore, ofApps := all.Core().V1(), all.Apps().V1()
	sets := statefulset.NewStatefulSetController(ctx, ofCore.Pods(), ofApps.StatefulSets(),
		ofCore.PersistentVolumeClaims(), ofApps.ControllerRevisions(), c.api)
	budgets := disruption.NewDisruptionController(ctx, ofCore.Pods(), all.Policy().V1().PodDisruptionBudgets(),
		ofCore.ReplicationControllers(), ofApps.ReplicaSets(), ofApps.Deployments(), ofApps.StatefulSets(),
		c.api, nil, nil, c.api.Discovery())
	must(ofCore.Pods().Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: func(pod any) { c.pods.Go(func() { c.runPod(ctx, pod.(*core.Pod).Name) }) },
	}))
	all.Start(ctx.Done())
	all.WaitForCacheSync(ctx.Done())
	go sets.Run(ctx, 1)
	go budgets.Run(ctx, 1)
}

// rendered is what kustomize makes of the manifests. A field that Kubernetes does not know is refused.
var rendered = sync.OnceValue(func() (objects []runtime.Object) {
	strict := serializer.NewCodecFactory(scheme.Scheme, serializer.EnableStrict).UniversalDeserializer()
	kustomize := krusty.MakeKustomizer(krusty.MakeDefaultOptions())
	for _, resource := range must(kustomize.Run(filesys.MakeFsOnDisk(), manifests)).Resources() {
		objects = append(objects, must(runtime.Decode(strict, must(resource.AsYAML()))))
	}
	return objects
})

// apply is `kubectl apply -k`, for the first time.
func (c *cluster) apply() {
	for _, object := range rendered() {
		switch object := object.DeepCopyObject().(type) {
		case *core.Service:
			must(c.api.CoreV1().Services(namespace).Create(background, object, meta.CreateOptions{}))
		case *apps.StatefulSet:
			defer func() { // last, so that its pods find their Service
				must(c.api.AppsV1().StatefulSets(namespace).Create(background, object, meta.CreateOptions{}))
			}()
		case *policy.PodDisruptionBudget:
			must(c.api.PolicyV1().PodDisruptionBudgets(namespace).Create(background, object, meta.CreateOptions{}))
		default:
			panic(fmt.Errorf("the runner knows no %T", object))
		}
	}
}

var errBudget = errors.New("the budget allows no disruption")

// evict is what `kubectl drain` asks for: the pod is deleted if the disruption controller says that one may go.
func (c *cluster) evict(pod string) (err error) {
	change(c.api.PolicyV1().PodDisruptionBudgets(namespace), "quorate", func(budget *policy.PodDisruptionBudget) {
		err = errBudget
		if budget.Status.DisruptionsAllowed > 0 {
			budget.Status.DisruptionsAllowed--
			budget.Status.DisruptedPods = map[string]meta.Time{pod: meta.Now()}
			err = nil
		}
	})
	if err == nil {
		c.deletePod(pod)
	}
	return err
}

func (c *cluster) deletePod(name string) {
	check(c.api.CoreV1().Pods(namespace).Delete(background, name, meta.DeleteOptions{}))
}

func (c *cluster) allPods() []core.Pod {
	return must(c.api.CoreV1().Pods(namespace).List(background, meta.ListOptions{})).Items
}

// collection is the API for one kind of object.
type collection[T any] interface {
	Get(context.Context, string, meta.GetOptions) (T, error)
	Update(context.Context, T, meta.UpdateOptions) (T, error)
}

func get[T any](from collection[T], name string) T {
	return must(from.Get(background, name, meta.GetOptions{}))
}

// change edits an object, and does it again when somebody else was faster.
func change[T any](in collection[T], name string, edit func(T)) {
	check(retry.RetryOnConflict(retry.DefaultRetry, func() error {
		object := get(in, name)
		edit(object)
		_, err := in.Update(background, object, meta.UpdateOptions{})
		return err
	}))
}
