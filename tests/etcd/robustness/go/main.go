// The judge runs the traffic of etcd's robustness tests against a cluster, and gives the history to their validator.
//
// It prints "started" once the traffic runs, and ends the traffic at the first line of its input. It then prints
// "ended", and reads the cluster's committed commands until the input ends. robustness.py is the other side.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

const validationLimit = 10 * time.Minute

var traffics = map[string]traffic.Traffic{
	"EtcdPut":                traffic.EtcdPut,
	"EtcdPutDeleteLease":     traffic.EtcdPutDeleteLease,
	"Kubernetes":             traffic.Kubernetes,
	"KubernetesCreateDelete": traffic.KubernetesCreateDelete,
}

func main() {
	endpoints := flag.String("endpoints", "", "the servers, separated by commas")
	name := flag.String("traffic", "", "the name of the traffic in etcd's package")
	keep := flag.String("keep", "", "the file for the clients' histories if the validation fails")
	flag.Parse()
	log.SetFlags(0)
	chosen, ok := traffics[*name]
	if !ok {
		log.Fatalf("there is no traffic called %q", *name)
	}
	logger, err := zap.NewDevelopment(zap.IncreaseLevel(zap.ErrorLevel), zap.AddStacktrace(zap.FatalLevel))
	if err != nil {
		log.Fatal(err)
	}
	input := bufio.NewScanner(os.Stdin)
	input.Buffer(nil, 16<<20)

	reports, err := record(logger, chosen, strings.Split(*endpoints, ","), func() {
		fmt.Println("started")
		input.Scan()
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("ended")
	committed, err := readCommitted(input)
	if err != nil {
		log.Fatal(err)
	}
	if err := judge(logger, chosen, reports, committed); err != nil {
		log.Fatal(errors.Join(err, save(*keep, reports)))
	}
}

func save(path string, reports []report.ClientReport) error {
	text, err := json.Marshal(reports)
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o644)
}

// record runs the traffic for as long as `during` takes. It stands in for traffic.SimulateTraffic, which needs etcd's
// own processes, and starts the same clients.
func record(logger *zap.Logger, chosen traffic.Traffic, endpoints []string, during func()) ([]report.ClientReport, error) {
	ctx := context.Background()
	ids, began := identity.NewIDProvider(), time.Now()
	clients, watchers := client.NewSet(ids, began), client.NewSet(ids, began)
	defer clients.Close()
	defer watchers.Close()
	if err := traffic.CheckEmptyDatabaseAtStart(ctx, logger, endpoints, clients); err != nil {
		return nil, err
	}

	lastRevision, watched := make(chan int64, 1), make(chan error, 1)
	go func() {
		watched <- client.CollectClusterWatchEvents(ctx, client.CollectClusterWatchEventsParam{
			Lg: logger, Endpoints: endpoints, MaxRevisionChan: lastRevision, ClientSet: watchers})
	}()

	profile := traffic.KeyValueHigh
	limiter := rate.NewLimiter(rate.Limit(profile.MaximalQPS), profile.BurstableQPS)
	keys, storage := traffic.NewKeyStore(10, "key"), traffic.NewKubernetesStorage()
	finish := make(chan struct{})
	var running sync.WaitGroup
	err := errors.Join(
		traffic.SimulateKeyValueTraffic(ctx, &running, &profile, endpoints, clients, chosen, traffic.RunTrafficLoopParam{
			QPSLimiter: limiter, IDs: ids, LeaseIDStorage: identity.NewLeaseIDStorage(), KeyStore: keys, Storage: storage,
			NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(profile.MaxNonUniqueRequestConcurrency),
			Finish:                             finish}),
		traffic.SimulateWatchTraffic(ctx, &running, &traffic.WatchDefault, endpoints, clients, chosen, traffic.RunWatchLoopParam{
			Config: traffic.WatchDefault, QPSLimiter: limiter, KeyStore: keys, Storage: storage, Finish: finish, Logger: logger}),
		traffic.SimulateCompactionTraffic(ctx, &running, &traffic.CompactionDefault, endpoints, clients, restartingCompactor{chosen},
			traffic.RunCompactLoopParam{Period: traffic.CompactionDefault.Period, Finish: finish}))
	if err != nil {
		return nil, err
	}
	during()
	close(finish)
	running.Wait()

	if err := writeLast(ctx, clients, endpoints); err != nil {
		return nil, err
	}
	lastRevision <- report.OperationsMaxRevision(clients.Reports())
	if err := <-watched; err != nil {
		return nil, err
	}
	return slices.Concat(clients.Reports(), watchers.Reports()), nil
}

// restartingCompactor starts etcd's compaction loop again if it panics over an empty range of revisions. The loop draws
// a revision between its last one and that in the first server's status, which is lower while that server catches up.
type restartingCompactor struct{ traffic.Traffic }

func (r restartingCompactor) RunCompactLoop(ctx context.Context, c *client.RecordingClient, param traffic.RunCompactLoopParam) {
	defer func() {
		switch cause := recover(); cause {
		case nil:
		case "invalid argument to Int63n":
			r.RunCompactLoop(ctx, c, param)
		default:
			panic(cause)
		}
	}()
	r.Traffic.RunCompactLoop(ctx, c, param)
}

// writeLast ends the history with a successful write, as the validator requires. A busy machine may need several tries.
func writeLast(ctx context.Context, clients *client.ClientSet, endpoints []string) error {
	writer, err := clients.NewClient(endpoints)
	if err != nil {
		return err
	}
	for attempt := range 10 {
		if _, err = writer.Put(ctx, "tombstone", fmt.Sprint("last-", attempt)); err == nil {
			break
		}
	}
	return err
}

// judge demands success of each check. The validator's own verdict also passes a check that it has skipped.
func judge(logger *zap.Logger, chosen traffic.Traffic, reports []report.ClientReport, committed []model.EtcdRequest) error {
	config := validate.Config{ExpectRevisionUnique: chosen.ExpectUniqueRevision()}
	settled, effective := settleOutcomes(reports, committed)
	result := validate.ValidateAndReturnVisualize(logger, config, settled, effective, validationLimit)
	if err := result.Error(); err != nil {
		return err
	}
	for name, check := range map[string]validate.Result{"assumptions": result.Assumptions,
		"linearization": result.Linearization.Result, "watch": result.Watch, "serializable": result.Serializable} {
		if check.Status != validate.Success {
			return fmt.Errorf("the validator has skipped its check %q", name)
		}
	}
	return describe(reports, len(committed))
}

// describe prints how much was checked, and fails if a check had nothing to look at.
func describe(reports []report.ClientReport, committed int) error {
	var answered, failed, oldReads, compactions, events int
	for _, each := range reports {
		events += each.WatchEventCount()
		for _, operation := range each.KeyValue {
			request, response := operation.Input.(model.EtcdRequest), operation.Output.(model.MaybeEtcdResponse)
			if response.Error != "" {
				failed++
				continue
			}
			answered++
			if response.Range != nil && request.Range.Revision != 0 {
				oldReads++
			}
			if response.Compact != nil {
				compactions++
			}
		}
	}
	fmt.Printf("valid: %d answers, %d failed calls, %d committed requests, %d reads at a revision, %d compactions, %d watch events\n",
		answered, failed, committed, oldReads, compactions, events)
	if min(oldReads, compactions, events) == 0 {
		return errors.New("the history lacks reads at a revision, compactions or watch events")
	}
	return nil
}
