package vfs

import "testing"

func TestAFlippedBitSurvivesAPowerCutAndSparesEarlierClones(t *testing.T) {
	c := NewCrash(1)
	if err := c.WriteFileAtomic("/f", []byte("abc")); err != nil {
		t.Fatal(err)
	}
	if position, length := c.LastWrite("/f"); position != 0 || length != 3 {
		t.Errorf("the last write has %d bytes at %d", length, position)
	}
	before := c.CrashClone(0, nil)
	if err := c.FlipBit("/f", 1, 5); err != nil {
		t.Fatal(err)
	}
	if err := c.FlipBit("/f", 3, 0); err == nil {
		t.Error("a bit beyond the end was flipped")
	}
	for disk, want := range map[*Crash]string{before: "abc", c: "aBc", c.CrashClone(0, nil): "aBc"} {
		if got, err := disk.ReadFile("/f"); err != nil || string(got) != want {
			t.Errorf("read %q, %v; want %q", got, err, want)
		}
	}
}
