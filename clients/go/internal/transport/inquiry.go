package transport

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"conclave.example/conclave/internal/limits"
)

// An inquiry finds a server that has a leader while another one keeps the client waiting.
//
// A server that is frozen or cut off closes no connection, and waiting for two of them in turn would use up a TTL. So the
// others are asked meanwhile, one at a time and in random order, and no question waits for an earlier one.
// docs/internals/libraries.md has the rule.
type inquiry struct {
	cluster   *Cluster
	roundTrip atomic.Int64 // of the last call that was answered, in nanoseconds

	mu      sync.Mutex
	reports map[string]report // by endpoint
	unasked []string          // in this round
	askedAt time.Time
	news    chan struct{} // It is closed and replaced after each answer.
}

// A report is what is known of one endpoint. Each time is that at which a question was sent, or zero.
type report struct {
	isBeingAsked         bool
	askedAt, silentSince time.Time
	hadLeaderAt          time.Time // only if the last answer said so, and the endpoint has not failed since
	replacedLeaderID     string
}

// nextNews returns a channel that is closed by the next answer.
func (i *inquiry) nextNews() <-chan struct{} {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.news
}

// awaitReplacement reports whether the server has turned out to be a replaced leader before done is closed.
func (i *inquiry) awaitReplacement(done <-chan struct{}, endpoint string, since time.Time) bool {
	for news := i.nextNews(); !i.isReplacedLeader(endpoint, since); news = i.nextNews() {
		select {
		case <-done:
			return false
		case <-news:
		case <-time.After(limits.InquiryIntervalMin / 2):
		}
	}
	return true
}

// isReplacedLeader reports whether another server has said that this one was replaced. It asks one if it is time for that.
func (i *inquiry) isReplacedLeader(endpoint string, since time.Time) bool {
	// An answer that is as slow as the last one is no reason to ask anybody.
	patience := min(max(2*time.Duration(i.roundTrip.Load()), limits.SuspectAfter), limits.SuspectAfterMax)
	if len(i.cluster.Endpoints) == 1 || time.Since(since) < patience {
		return false
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.askAnother(endpoint, since)
	voterID := i.cluster.voterID(endpoint)
	for _, r := range i.reports {
		if voterID != "" && r.replacedLeaderID == voterID && r.hadLeaderAt.After(since) {
			return true
		}
	}
	return false
}

// successorOf returns the endpoint that has had a leader last, or an empty string. The failed one is not offered again
// before it has answered anew.
// An answer from before the last success is of no use, and would shun a server that has restarted since.
func (i *inquiry) successorOf(failed string, workedAt time.Time) string {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.forgetOldReports()
	if r, ok := i.reports[failed]; ok {
		r.hadLeaderAt = time.Time{}
		i.reports[failed] = r
	}
	if best := i.bestOtherThan(failed); i.reports[best].hadLeaderAt.After(workedAt) {
		return best
	}
	return ""
}

// ---- These need the mutex ----

func (i *inquiry) bestOtherThan(endpoint string) (best string) {
	_, learned := i.cluster.learned()
	givenSilentSince := i.otherGivenSilentSince(endpoint)
	for other, r := range i.reports {
		counts := slices.Contains(i.cluster.Endpoints, other) ||
			!givenSilentSince.IsZero() && r.hadLeaderAt.Sub(givenSilentSince) >= limits.GivenHeadStart && slices.Contains(learned, other)
		if counts && other != endpoint && r.hadLeaderAt.After(i.reports[best].hadLeaderAt) {
			best = other
		}
	}
	return best
}

// otherGivenSilentSince decides about the learned addresses, which are a last resort. A given endpoint that only lacks a
// leader may be a load balancer during an election.
func (i *inquiry) otherGivenSilentSince(suspect string) (latest time.Time) {
	for _, given := range i.cluster.Endpoints {
		if given == suspect {
			continue
		}
		since := i.reports[given].silentSince
		if since.IsZero() {
			return since
		}
		if since.After(latest) {
			latest = since
		}
	}
	return latest
}

func (i *inquiry) forgetOldReports() {
	for endpoint, r := range i.reports {
		if !r.isBeingAsked && time.Since(r.askedAt) > limits.InquiryMemory {
			delete(i.reports, endpoint)
		}
	}
}

func (i *inquiry) askAnother(suspect string, since time.Time) {
	// The questions become rarer, so that they add little to a cluster that is merely overloaded.
	if time.Since(i.askedAt) < max(limits.InquiryIntervalMin, i.askedAt.Sub(since)/4) || i.cluster.background.Err() != nil {
		return
	}
	i.askedAt = time.Now()
	i.forgetOldReports()
	free := slices.Clone(i.cluster.Endpoints)
	if !i.otherGivenSilentSince(suspect).IsZero() {
		_, learned := i.cluster.learned()
		free = append(free, learned...)
	}
	free = slices.DeleteFunc(free, func(each string) bool { return each == suspect || i.reports[each].isBeingAsked })
	if i.unasked = slices.DeleteFunc(i.unasked, func(each string) bool { return !slices.Contains(free, each) }); len(i.unasked) == 0 {
		rand.Shuffle(len(free), func(a, b int) { free[a], free[b] = free[b], free[a] })
		i.unasked = free
	}
	if len(i.unasked) > 0 {
		i.ask(i.unasked[0])
		i.unasked = i.unasked[1:]
	}
}

func (i *inquiry) ask(endpoint string) {
	r := i.reports[endpoint]
	r.isBeingAsked, r.askedAt = true, time.Now()
	if r.silentSince.IsZero() {
		r.silentSince = r.askedAt
	}
	i.reports[endpoint] = r
	i.cluster.Go(func() {
		ctx, cancel := context.WithTimeout(i.cluster.background, i.cluster.AttemptTimeout())
		defer cancel()
		answer, err := i.cluster.identify(ctx, endpoint)
		i.mu.Lock()
		defer i.mu.Unlock()
		i.note(endpoint, answer, err)
	})
}

func (i *inquiry) note(endpoint string, answer identity, err error) {
	r := i.reports[endpoint]
	r.isBeingAsked, r.hadLeaderAt, r.replacedLeaderID = false, time.Time{}, answer.ReplacedLeaderID
	if err == nil {
		r.silentSince = time.Time{}
		if name := answer.cluster(); name.ID != 0 && answer.HasLeader && i.cluster.mayUse(name) {
			r.hadLeaderAt = r.askedAt
			i.cluster.noteVoterID(endpoint, answer.VoterID)
		}
	}
	i.reports[endpoint] = r
	close(i.news)
	i.news = make(chan struct{})
}
