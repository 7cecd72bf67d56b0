package outbox

import (
	"fmt"
	"strings"
	"testing"
)

const testURL = "postgres://shop:secret@127.0.0.1/shop?"

func TestNoSettingOfLibpqReachesTheServer(t *testing.T) {
	pool, err := newPool(testURL + "keepalives=0&keepalives_idle=1&keepalives_interval=1&keepalives_count=1&" +
		"tcp_user_timeout=1&gssencmode=disable&gsslib=gssapi&gssdelegation=1&sslcompression=1&requiressl=0&" +
		"load_balance_hosts=random&replication=false&sslcrl=&ssl_min_protocol_version=tlsv1.3&search_path=app")
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	sent := pool.Config().ConnConfig.RuntimeParams
	for _, s := range libpqSettings {
		if _, isSent := sent[s.name]; isSent || sent["search_path"] != "app" {
			t.Fatalf("the server gets %v", sent)
		}
	}
}

func TestAnErrorNamesItsSettingAndNoValue(t *testing.T) {
	for _, name := range strings.Fields(`hostaddr gssencmode requiressl requirepeer sslcrl sslcrldir sslkeylogfile
		replication ssl_min_protocol_version ssl_max_protocol_version scram_client_key oauth_issuer sslmode sslcertmode
		sslrootcert connect_timeout target_session_attrs min_protocol_version max_protocol_version channel_binding
		require_auth service port`) {
		_, err := newPool(testURL + name + "=secret")
		if text := fmt.Sprint(err); !strings.Contains(text, "setting "+name) || strings.Contains(text, "secret") {
			t.Errorf("%s gives %s", name, text)
		}
	}
}
