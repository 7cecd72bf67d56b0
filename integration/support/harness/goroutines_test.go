package harness

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const hangVariable = "CHRONOS_TEST_HANG"

// The test's own binary stands in for a server that hangs, and is frozen too.
func TestQuitGroupsTheGoroutines(t *testing.T) {
	if os.Getenv(hangVariable) != "" {
		hang()
	}
	p, err := Launch{
		Binary: os.Args[0], Args: []string{"-test.run=^" + t.Name() + "$"}, Env: []string{hangVariable + "=1"},
	}.Spawn()
	if err != nil {
		t.Fatal(err)
	}
	defer p.Kill()
	err = Eventually(testenv.Patience, func() error {
		if p.Logs() == "" {
			return errors.New("the program has printed nothing")
		}
		return p.Freeze()
	})
	if err != nil {
		t.Fatal(err)
	}
	// A few of the goroutines may not have reached their wait.
	got := p.Quit()
	if n := strings.Count(got, "harness.hang.func1\n"); n == 0 || n > 20 {
		t.Errorf("the goroutines are:\n%s", got)
	}
	if p.Logs() != "hanging\n" {
		t.Errorf("the logs are %q", p.Logs())
	}
}

// hang starts goroutines whose stacks exceed logBytesMax. They end with the process.
func hang() {
	var started sync.WaitGroup
	for range 1000 {
		started.Add(1)
		go func() {
			started.Done()
			select {}
		}()
	}
	started.Wait()
	fmt.Println("hanging")
	<-time.After(testenv.Patience)
}
