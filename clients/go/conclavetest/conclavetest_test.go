package conclavetest

import (
	"os"
	"path/filepath"
	"testing"
)

func TestTheServerIsSmall(t *testing.T) {
	segment, err := os.Stat(filepath.Join(Start(t).directory, "data", "wal", "segment-00000001"))
	if err != nil {
		t.Fatal(err)
	}
	if segment.Size() != 9<<20 {
		t.Errorf("a segment has %d bytes", segment.Size())
	}
}
