package generated

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/apachekafka"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// want is the output of both programs.
const want = `scheduled 2000000000000
moved 1
listed reminder 2000000001000
cancelled 1
pending 0
received invoice pay, recent true
header tenant=7
header traceparent=00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01
completed done
left 0
limits 30/min, priorities 1
retried 0
queue mails
misspelled 404
`

const quickJVM = "-XX:TieredStopAtLevel=1"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func run(t *testing.T, dir string, command ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	var notices strings.Builder
	cmd.Dir, cmd.Stderr = dir, &notices
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s\n%s", command, err, out, &notices)
	}
	return string(out)
}

func TestGeneratedClients(t *testing.T) {
	for _, program := range []string{"javac", "mvn", "curl"} {
		if _, err := exec.LookPath(program); err != nil {
			harness.Missing(t, "%v (Debian: apt-get install default-jdk-headless maven curl)", err)
		}
	}
	pom, err := filepath.Abs("generator.xml")
	must(t, err)
	generator, err := apachekafka.FetchPOM(pom, t.TempDir())
	must(t, err)
	const download = "curl -O http://127.0.0.1:8080/v1/openapi.yaml"
	for language, use := range map[string]func(*testing.T, string, string) string{"java": useJava, "go": useGo} {
		manual := harness.Snippet(t, "reference/http.md", download,
			"-jar openapi-generator-cli.jar", quickJVM+" -jar "+generator, "-g java", "-g "+language)
		defaults, _, _ := strings.Cut(manual, " -p ")
		for name, generate := range map[string]string{"manual": manual, "defaults": defaults} {
			t.Run(language+"/"+name, func(t *testing.T) {
				s, dir := harness.Start(t, harness.Options{}), t.TempDir()
				run(t, dir, "sh", "-ec", strings.Replace(download, "127.0.0.1:8080", s.HTTPAddr(), 1)+"\n"+generate)
				dir = filepath.Join(dir, "client")
				must(t, os.CopyFS(filepath.Join(dir, "program"), os.DirFS("testdata")))
				if got := use(t, dir, "http://"+s.HTTPAddr()); got != want {
					t.Errorf("the program has printed\n%s\nwant\n%s", got, want)
				}
			})
		}
	}
}

func useJava(t *testing.T, dir, url string) string {
	jars, err := apachekafka.FetchPOM(filepath.Join(dir, "pom.xml"), t.TempDir())
	must(t, err)
	run(t, dir, "sh", "-ec", `javac -J`+quickJVM+` -encoding UTF-8 -cp "$0" -d classes $(find src/main program -name '*.java')`, jars)
	return run(t, dir, "java", quickJVM, "-cp", "classes:"+jars, "Main", url)
}

func useGo(t *testing.T, dir, url string) string {
	return run(t, dir, "go", "run", "-mod=mod", "./program", url)
}
