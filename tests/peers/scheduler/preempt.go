package main

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	extenderv1 "k8s.io/kube-scheduler/extender/v1"
	fwk "k8s.io/kube-scheduler/framework"
	"k8s.io/kubernetes/pkg/scheduler/framework"
	"k8s.io/kubernetes/pkg/scheduler/framework/plugins/defaultpreemption"
	"k8s.io/kubernetes/pkg/scheduler/framework/preemption"
)

// The start of pods that have none. Upstream takes the present, which is later than every start, too.
var unstarted = metav1.NewTime(time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC))

// The findings of DefaultPreemption for one pod.
type dryRun struct {
	evaluator *preemption.Evaluator
	found     []option
}

// A candidate, in the form that upstream chooses from.
type option struct {
	node    string
	victims extenderv1.Victims
}

func (o option) Name() string                 { return o.node }
func (o option) Victims() *extenderv1.Victims { return &o.victims }
func (o option) NumPodGroupDisruptions() int  { return 0 }

// DefaultPreemption without chance and without effects.
type observed struct {
	*defaultpreemption.DefaultPreemption
	run *dryRun
}

// observe has the DefaultPreemption of a profile report here.
func (run *dryRun) observe(profile framework.Framework) {
	for _, extension := range profile.EnqueueExtensions() {
		if plugin, is := extension.(*defaultpreemption.DefaultPreemption); is {
			plugin.Evaluator.Interface = observed{plugin, run}
		}
	}
}

// GetOffsetAndNumCandidates has every node tried. Upstream does so up to minCandidateNodesAbsolute, and takes a sample beyond.
func (observed) GetOffsetAndNumCandidates(nodes int32) (int32, int32) {
	return 0, nodes
}

// SelectVictimsOnNode notes upstream's victims, and hands them on as terminating: the executor leaves such pods alone.
func (o observed) SelectVictimsOnNode(ctx context.Context, state fwk.CycleState, pod *v1.Pod, node fwk.NodeInfo,
	possible []*preemption.DomainVictim, budgets []*policyv1.PodDisruptionBudget) ([]*v1.Pod, int, *fwk.Status) {
	// They come in the order of a map, which counts where several cover one pod.
	budgets = slices.SortedFunc(slices.Values(budgets), func(a, b *policyv1.PodDisruptionBudget) int { return cmp.Compare(a.Name, b.Name) })
	victims, violations, status := o.DefaultPreemption.SelectVictimsOnNode(ctx, state, pod, node, possible, budgets)
	if status.IsSuccess() && len(victims) > 0 {
		victims = copies(victims, 0)
		o.run.evaluator = o.Evaluator
		o.run.found = append(o.run.found, option{node.Node().Name, extenderv1.Victims{Pods: victims, NumPDBViolations: int64(violations)}})
	}
	return victims, violations, status
}

// copies gives terminating copies of pods, which started so much later.
func copies(pods []*v1.Pod, later time.Duration) []*v1.Pod {
	var made []*v1.Pod
	for _, pod := range pods {
		copied := *pod
		start := metav1.NewTime(cmp.Or(pod.Status.StartTime, &unstarted).Add(later))
		copied.DeletionTimestamp, copied.Status.StartTime = &unstarted, &start
		made = append(made, &copied)
	}
	return made
}

// preempt runs the postfilters for a pod that fits no node, and adds their words to its error.
func (c *cluster) preempt(profile framework.Framework, state fwk.CycleState, fit *framework.FitError, made *decision) (err error) {
	// Preemption reads the pod from the informer.
	pods := c.factory.Core().V1().Pods().Informer().GetIndexer()
	known, isKnown, err := pods.Get(fit.Pod)
	if err != nil {
		return err
	}
	if err := pods.Update(fit.Pod); err != nil {
		return err
	}
	c.dryRun.found = nil
	result, status := profile.RunPostFilterPlugins(c.ctx, state, fit.Pod, fit.Diagnosis.NodeToStatus)
	fit.Diagnosis.PostFilterMsg = status.Message()
	if status.IsSuccess() {
		chosen := result.NominatedNodeName
		made.Candidates, made.Preempts = c.dryRun.describe(c.ctx, chosen)
		fit.Diagnosis.PostFilterMsg = strings.Replace(status.Message(), " node "+chosen+",", " node "+made.Preempts[0]+",", 1)
	}
	if isKnown {
		return pods.Update(known)
	}
	return pods.Delete(fit.Pod)
}

// describe lists the candidates, and those that are as good as the chosen one. Start times are whole seconds and upstream's last
// criterion, so a candidate is as good exactly if it wins once its victims are a nanosecond younger.
func (run *dryRun) describe(ctx context.Context, chosen string) (all []candidate, best []string) {
	slices.SortFunc(run.found, func(a, b option) int { return cmp.Compare(a.node, b.node) })
	winner := run.found[slices.IndexFunc(run.found, func(found option) bool { return found.node == chosen })]
	for _, found := range run.found {
		described := candidate{Node: found.node, Violations: found.victims.NumPDBViolations}
		for _, pod := range found.victims.Pods {
			described.Victims = append(described.Victims, pod.Namespace+"/"+pod.Name)
		}
		all = append(all, described)
		found.victims.Pods = copies(found.victims.Pods, time.Nanosecond)
		if found.node == chosen || run.evaluator.SelectCandidate(ctx, []preemption.Candidate{winner, found}).Name() == found.node {
			best = append(best, found.node)
		}
	}
	return all, best
}
