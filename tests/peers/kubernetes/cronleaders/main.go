// Prints the Jobs that upstream's CronJob controller makes for a nightly schedule, over both changes of clock and many leaders.
//
//	cd tests/peers/kubernetes && go run ./cronleaders > ../../fixtures/kubernetes/cron-leaders.json
//
// The clock of a kube-controller-manager cannot be set, so the controller runs here as a library, on client-go's fake API.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"reflect"
	"slices"
	"time"
	_ "time/tzdata"
	"unsafe"

	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/uuid"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/kubernetes/pkg/controller/cronjob"
)

// A leader's term. One that begins at second 59 includes the full minute.
const term = 3 * time.Second

type story struct {
	Name             string   `json:"name"`
	LastScheduleTime string   `json:"lastScheduleTime"`
	Leaders          []leader `json:"leaders"`
}

type leader struct {
	From string `json:"from"`
	// Whether the status is put back after its term, as if it had died between the creation of a Job and that write.
	LosesStatus bool  `json:"losesStatus,omitempty"`
	Leaves      state `json:"leaves"`
}

type state struct {
	// The scheduled time of each Job, by its name.
	Jobs             map[string]string `json:"jobs"`
	Active           []string          `json:"active"`
	LastScheduleTime *metav1.Time      `json:"lastScheduleTime"`
}

// Berlin's clocks change on 2026-03-29 and 2026-10-25, at 01:00 UTC.
var stories = []story{
	{"02:00 is skipped", "2026-03-28T01:00:00Z", []leader{
		{From: "2026-03-28T23:59:59Z"}, {From: "2026-03-29T00:59:59Z"},
		{From: "2026-03-29T23:59:59Z", LosesStatus: true}, {From: "2026-03-30T00:00:02Z"}, {From: "2026-03-30T00:59:59Z"},
	}},
	{"02:00 comes twice", "2026-10-24T00:00:00Z", []leader{
		{From: "2026-10-24T23:59:59Z"}, {From: "2026-10-25T00:00:02Z"},
		{From: "2026-10-25T00:59:59Z", LosesStatus: true}, {From: "2026-10-25T01:00:02Z"},
		{From: "2026-10-25T23:59:59Z"}, {From: "2026-10-26T00:59:59Z"},
	}},
	{"three days without a leader in spring", "2026-03-27T01:00:00Z", []leader{
		{From: "2026-03-30T09:00:02Z"}, {From: "2026-03-30T23:59:59Z"},
	}},
	{"three days without a leader in autumn", "2026-10-23T00:00:00Z", []leader{
		{From: "2026-10-26T09:00:02Z"}, {From: "2026-10-27T00:59:59Z"},
	}},
	{"three days without a leader, and the first two missed slots are an hour apart", "2026-10-24T00:00:00Z", []leader{
		{From: "2026-10-27T09:00:02Z"}, {From: "2026-10-28T00:59:59Z"},
	}},
}

func main() {
	for _, story := range stories {
		record(story)
	}
	out := json.NewEncoder(os.Stdout)
	out.SetIndent("", " ")
	if err := out.Encode(stories); err != nil {
		log.Fatal(err)
	}
}

func record(story story) {
	zone, last := "Europe/Berlin", metav1.NewTime(must(time.Parse(time.RFC3339, story.LastScheduleTime)))
	client := fake.NewSimpleClientset(&batchv1.CronJob{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "nightly", UID: uuid.NewUUID()},
		Spec:       batchv1.CronJobSpec{Schedule: "0 2 * * *", TimeZone: &zone},
		Status:     batchv1.CronJobStatus{LastScheduleTime: &last},
	})
	client.PrependReactor("create", "jobs", func(action clienttesting.Action) (bool, runtime.Object, error) {
		action.(clienttesting.CreateAction).GetObject().(*batchv1.Job).UID = uuid.NewUUID()
		return false, nil, nil
	})
	ctx, cronJobs := context.Background(), client.BatchV1().CronJobs("default")
	for at, leader := range story.Leaders {
		before := must(cronJobs.Get(ctx, "nightly", metav1.GetOptions{}))
		lead(client, must(time.Parse(time.RFC3339, leader.From)))
		status := must(cronJobs.Get(ctx, "nightly", metav1.GetOptions{})).Status
		left := state{Jobs: map[string]string{}, Active: []string{}, LastScheduleTime: status.LastScheduleTime}
		for _, job := range must(client.BatchV1().Jobs("default").List(ctx, metav1.ListOptions{})).Items {
			left.Jobs[job.Name] = job.Annotations[batchv1.CronJobScheduledTimestampAnnotation]
		}
		for _, active := range status.Active {
			left.Active = append(left.Active, active.Name)
		}
		slices.Sort(left.Active)
		story.Leaders[at].Leaves = left
		if leader.LosesStatus {
			must(cronJobs.UpdateStatus(ctx, before, metav1.UpdateOptions{}))
		}
	}
}

// Runs a new controller for a term, with its clock set.
func lead(client *fake.Clientset, from time.Time) {
	ctx, cancel := context.WithTimeout(context.Background(), term)
	defer cancel()
	factory := informers.NewSharedInformerFactory(client, 0)
	controller := must(cronjob.NewControllerV2(ctx, factory.Batch().V1().Jobs(), factory.Batch().V1().CronJobs(), client))
	// The private field through which upstream's own tests set the time.
	now, began := reflect.ValueOf(controller).Elem().FieldByName("now"), time.Now()
	*(*func() time.Time)(unsafe.Pointer(now.UnsafeAddr())) = func() time.Time { return from.Add(time.Since(began)) }
	factory.Start(ctx.Done())
	controller.Run(ctx, 1)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
