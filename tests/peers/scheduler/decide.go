package main

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	fwk "k8s.io/kube-scheduler/framework"
	"k8s.io/kubernetes/pkg/scheduler/framework"
)

// decide runs a scheduling cycle up to the choice of a node or of victims.
func (c *cluster) decide(pod *v1.Pod, place, brief bool) (decision, error) {
	var made decision
	pod.Spec.NodeName = ""
	profile, isOurs := c.sched.Profiles[pod.Spec.SchedulerName]
	if !isOurs {
		return made, fmt.Errorf("no profile has the schedulerName %q of pod %s", pod.Spec.SchedulerName, pod.Name)
	}
	if err := c.refresh(); err != nil {
		return made, err
	}
	if !brief {
		c.explain(profile, pod, &made)
	}
	info, err := framework.NewPodInfo(pod)
	if err != nil {
		return made, err
	}
	if !place {
		// Upstream has no way to search without moving on.
		start := (*int)(reflect.ValueOf(c.sched).Elem().FieldByName("nextStartNodeIndex").Addr().UnsafePointer())
		defer func(before int) { *start = before }(*start)
	}
	state := framework.NewCycleState()
	result, refusal := c.sched.SchedulePod(c.ctx, profile, state, &framework.QueuedPodInfo{PodInfo: info})
	if refusal == nil {
		made.Node = result.SuggestedHost
		if !place {
			return made, nil
		}
		placed := pod.DeepCopy()
		placed.Spec.NodeName = made.Node
		return made, c.changePod(placed, true)
	}
	var fit *framework.FitError
	if errors.As(refusal, &fit) && profile.HasPostFilterPlugins() {
		if err := c.preempt(profile, state, fit, &made); err != nil {
			return made, err
		}
	}
	made.Message = refusal.Error()
	return made, nil
}

// explain runs the filters on every node, and the scorers on all that pass. An error of a plugin leaves the decision without
// nodes; the cycle then reports it.
func (c *cluster) explain(profile framework.Framework, pod *v1.Pod, made *decision) {
	state := framework.NewCycleState()
	eligible, status, _ := profile.RunPreFilterPlugins(c.ctx, state, pod)
	nodes, err := c.snapshot.NodeInfos().List()
	if !status.IsSuccess() || err != nil {
		return
	}
	answers := make([]string, len(nodes))
	var feasible []fwk.NodeInfo
	var places []int
	for place, node := range nodes {
		name := node.Node().Name
		if !eligible.AllNodes() && !eligible.NodeNames.Has(name) {
			answers[place] = name + " -"
			continue
		}
		status := profile.RunFilterPluginsWithNominatedPods(c.ctx, state, pod, node)
		switch {
		case status.IsSuccess():
			feasible, places = append(feasible, node), append(places, place)
		case status.IsRejected():
			// Those of extended resources come in random order.
			reasons := slices.Sorted(slices.Values(status.Reasons()))
			answers[place] = fmt.Sprintf("%s %s: %s", name, status.Plugin(), strings.Join(reasons, ", "))
		default:
			return
		}
	}
	var scored []fwk.NodePluginScores
	if len(feasible) > 0 {
		if status := profile.RunPreScorePlugins(c.ctx, state, pod, feasible); !status.IsSuccess() {
			return
		}
		if scored, status = profile.RunScorePlugins(c.ctx, state, pod, feasible); !status.IsSuccess() {
			return
		}
	}
	weights := map[string]int64{}
	for _, plugin := range profile.ListPlugins().Score.Enabled {
		weights[plugin.Name] = int64(plugin.Weight)
	}
	for index, node := range scored {
		var scores []string
		for _, score := range node.Scores {
			if score.Score != 0 {
				scores = append(scores, fmt.Sprintf(" %s=%d", score.Name, score.Score/weights[score.Name]))
			}
		}
		slices.Sort(scores)
		answers[places[index]] = fmt.Sprintf("%s%s total=%d", node.Name, strings.Join(scores, ""), node.TotalScore)
	}
	made.Nodes, made.Best = answers, best(scored, pod.Status.NominatedNodeName)
}

// best lists the nodes that upstream may choose, whatever the order of its search.
func best(scored []fwk.NodePluginScores, nominated string) []string {
	var highest int64
	for _, node := range scored {
		if node.Name == nominated {
			return []string{nominated}
		}
		highest = max(highest, node.TotalScore)
	}
	var names []string
	for _, node := range scored {
		if node.TotalScore == highest {
			names = append(names, node.Name)
		}
	}
	slices.Sort(names)
	return names
}
