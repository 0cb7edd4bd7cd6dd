package conclave

import (
	"cmp"
	"context"
	"errors"

	"conclave.example/conclave/internal/wire"
)

var errUnprepared = errors.New("it was not prepared within the pool's prepare timeout")

// An openOffer lasts until its item is granted or the offer is withdrawn. All of this file but answer needs the session's mutex.
type openOffer struct {
	*preparation
	number wire.Int
	close  context.CancelFunc
}

// onOffers runs after the grants of the same message, which take their offers.
func (p *poolRole) onOffers(s *shift, items wire.Items) {
	for _, item := range items.Withdrawn {
		if s.hasOffer(item) {
			if item.Failed {
				p.failIfPreparing(s, item.Item)
			}
			s.takeOffer(item.Item).settle(false)
		}
	}
	listed := map[string]bool{}
	for _, item := range items.Offered {
		if listed[item.Item] = true; !s.hasOffer(item) {
			s.takeOffer(item.Item).settle(false)
			p.accept(s, item)
		}
	}
	if items.Whole {
		s.withdrawOffersExcept(listed)
	}
}

// failIfPreparing keeps a release that hangs in Prepare from staying ready. A worker that ends has not failed.
func (p *poolRole) failIfPreparing(s *shift, item string) {
	w := p.worker
	if offer, ok := s.offers[item]; !ok || offer.hasEnded() || w.accepting.Err() != nil || s.core.HasEnded() {
		return
	}
	p.health.onFailed(item, errUnprepared)
	// The application's logger must not run under the session's mutex.
	w.goAndAwait(func() {
		w.retries.logger.Warn("Conclave: preparing an item has failed", "key", p.pool+"/"+item, "error", errUnprepared)
	})
}

func (p *poolRole) accept(s *shift, item wire.OwnedItem) {
	w := p.worker
	if w.accepting.Err() != nil || s.core.HasEnded() {
		return
	}
	if s.offers == nil {
		s.offers = map[string]openOffer{}
		w.goAndAwait(func() {
			s.waitUntil(context.Background(), s.core.HasEnded)
			s.mu.Lock()
			defer s.mu.Unlock()
			s.withdrawOffersExcept(nil)
		})
	}
	open, closeOffer := context.WithCancel(w.working)
	s.offers[item.Item] = openOffer{number: item.Token, close: closeOffer, preparation: p.startPreparing(item, func(failure error) {
		if open.Err() != nil {
			return
		}
		request := wire.Fields{"pool": p.pool, "item": item.Item, "offer": int64(item.Token)}
		if failure != nil {
			w.retries.logger.Error("Conclave: preparing an item has failed", "key", p.pool+"/"+item.Item, "error", failure)
			p.health.onFailed(item.Item, failure)
			// The servers take an empty text for a success.
			request["error"] = cmp.Or(errorOf(failure), "an error without a text")
		}
		w.goAndAwait(func() { p.answer(open, request) })
	})}
}

func (p *poolRole) answer(open context.Context, request wire.Fields) {
	c := p.worker.client
	for retries := c.retriesOf("answer an offer", p.pool); open.Err() == nil; {
		err := c.call(open, "/v1/pool/prepared", idempotent, request, &struct{}{})
		if errors.Is(err, ErrRejected) {
			retries.logger.Warn("Conclave: the answer to an offer was refused", "item", request["item"], "error", err)
		}
		if err == nil || errors.Is(err, ErrRejected) {
			return
		}
		retries.pause(open, err)
	}
}

func (s *shift) hasOffer(item wire.OwnedItem) bool {
	offer, ok := s.offers[item.Item]
	return ok && offer.number == item.Token
}

// takeOffer ends an item's offer, and returns its preparation unless there is none or it has failed.
func (s *shift) takeOffer(item string) *preparation {
	offer, ok := s.offers[item]
	if !ok {
		return nil
	}
	delete(s.offers, item)
	offer.close()
	if offer.hasFailed() {
		offer.settle(false)
		return nil
	}
	return offer.preparation
}

func (s *shift) withdrawOffersExcept(kept map[string]bool) {
	for item := range s.offers {
		if !kept[item] {
			s.takeOffer(item).settle(false)
		}
	}
}
