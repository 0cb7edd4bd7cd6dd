package conclave

import (
	"math"
	"regexp"
	"testing"
)

func TestRandomNamesKeepTheOrderOfTheirCountsAndDifferWithinOne(t *testing.T) {
	name := randomName("acme:", 0xff)
	if !regexp.MustCompile(`^acme:000000ff[0-9a-f]{18}$`).MatchString(name) {
		t.Errorf("the name is %q", name)
	}
	if again, next := randomName("acme:", 0xff), randomName("acme:", 0x100); again == name || next <= name {
		t.Errorf("%q is followed by %q and %q", name, again, next)
	}
}

func TestTheCountsOfOneCallDoNotWrapAround(t *testing.T) {
	nameCount.Store(math.MaxUint32 - 1)
	if first := takeCounts(5); first+4 < first {
		t.Errorf("they begin at %d", first)
	}
}
