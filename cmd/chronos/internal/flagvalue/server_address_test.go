package flagvalue

import (
	"strings"
	"testing"
)

func TestBrokersAcceptsKafkaSettings(t *testing.T) {
	for text, want := range map[string]string{
		"a:1":                                  "a:1",
		":9092":                                ":9092",
		" a:1 , b:2,\r\n":                      "a:1,b:2",
		"a:1 b:2 a:1":                          "a:1,b:2",
		"PLAINTEXT://a:1,PLAINTEXT_HOST://b:2": "a:1,b:2",
		"a,10.0.0.1,::1,[::2],[::3]:4":         "a:9092,10.0.0.1:9092,[::1]:9092,[::2]:9092,[::3]:4",
	} {
		v := Brokers(new([]string))
		if err := v.Set(text); err != nil || v.String() != want {
			t.Errorf("%q gives %q (%v), want %q", text, v, err, want)
		}
	}
}

func TestBrokersExplainsInvalidAddresses(t *testing.T) {
	for text, want := range map[string]string{
		"":               "want one or more addresses",
		" , ":            "want one or more addresses",
		`"a:1,b:2"`:      "without quotes",
		"9092":           "want host:port",
		"PLAINTEXT://":   "want host:port",
		"a:1,b:99999":    `address "b:99999": want a port`,
		"SASL_SSL://a:1": "TLS and SASL are settings of a profile",
		"http://a:8080":  "belongs in --http",
	} {
		if err := Brokers(new([]string)).Set(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q gives the error %v, want %q", text, err, want)
		}
	}
}

func TestHTTPAddress(t *testing.T) {
	for _, text := range []string{"a:80", "http://a:80", "HTTP://a:80/"} {
		v := HTTPAddress(new(string))
		if err := v.Set(text); err != nil || v.String() != "a:80" {
			t.Errorf("%q gives %q (%v), want a:80", text, v, err)
		}
	}
	for _, text := range []string{"", "8080", "a", "a:1,b:2", "ftp://a:80", "http://a:80/v1"} {
		err := HTTPAddress(new(string)).Set(text)
		if err == nil || !strings.HasSuffix(err.Error(), "such as 127.0.0.1:8080") {
			t.Errorf("%q gives the error %v, want an example with the HTTP port", text, err)
		}
	}
}
