// Prints the slots that upstream's cron library gives for schedules in zones: ZONE|SCHEDULE|START|SLOTS.
//
//	cd tests/peers/kubernetes && go run ./cron > ../../fixtures/kubernetes/cron.txt
package main

import (
	"fmt"
	"log"
	"strings"
	"time"
	_ "time/tzdata"

	"github.com/robfig/cron/v3"
)

const slotsPerLine = 5

// The syntax, and the rule for days and weekdays.
var forms = []string{
	"* * * * *", "*/7 * * * *", "5/20 1,13 * * *", "10-20/4 0-3 * * *", "0 0 1 1 ?", "0 0 29 2 *", "0 0 31 * *", "0 0 30 2 *",
	"0 0 13 * fri", "0 0 */2 * 1", "0 0 */1 * 1", "0 0 *,5 * 1", "0 0 1 * */3", "0 12 * JAN-mar Mon-Wed", "+5 0,,1 * * *", "*-5 3 1 * *",
	"@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly", "@every 1h30m", "@every 1500ms", "@every 0s",
}

// Times of day that changes of clock touch.
var nightly = []string{"0 2 * * *", "30 2 * * *", "0 3 * * *", "0 1 * * *", "0 0 * * *", "30 23 * * *", "0 * * * *", "*/30 1-2 * * *"}

// Some hours before each change of clock in 2026; Kolkata has none.
var changes = [][2]string{
	{"Europe/Berlin", "2026-03-28T22:10:30Z"}, {"Europe/Berlin", "2026-10-24T22:10:30Z"},
	{"America/New_York", "2026-03-08T04:10:30Z"}, {"America/New_York", "2026-11-01T03:10:30Z"},
	{"America/Santiago", "2026-04-05T00:10:30Z"}, {"America/Santiago", "2026-09-06T01:10:30Z"},
	{"Australia/Sydney", "2026-04-04T13:10:30Z"}, {"Australia/Sydney", "2026-10-03T13:10:30Z"},
	{"America/St_Johns", "2026-03-08T02:10:30Z"}, {"Asia/Kolkata", "2026-03-28T22:10:30Z"},
}

func main() {
	for _, schedule := range forms {
		record("UTC", schedule, "2026-01-02T03:04:05Z")
	}
	for _, change := range changes {
		for _, schedule := range nightly {
			record(change[0], schedule, change[1])
		}
	}
}

func record(zone, schedule, start string) {
	location, at := must(time.LoadLocation(zone)), must(time.Parse(time.RFC3339, start))
	// The CronJob controller passes the zone in this way.
	parsed := must(cron.ParseStandard("TZ=" + zone + " " + schedule))
	var slots []string
	for at = parsed.Next(at); !at.IsZero() && len(slots) < slotsPerLine; at = parsed.Next(at) {
		slots = append(slots, at.In(location).Format(time.RFC3339))
	}
	fmt.Printf("%s|%s|%s|%s\n", zone, schedule, start, strings.Join(slots, " "))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
