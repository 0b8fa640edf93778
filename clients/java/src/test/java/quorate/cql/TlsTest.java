package quorate.cql;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.datastax.oss.driver.api.core.CqlSession;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.grpc.TlsChannelCredentials;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.ArrayList;
import java.util.List;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The library on a node that requires TLS, to which the JUnit extension cannot connect. */
class TlsTest {
    @Test
    void statementsAndFeedsUseTls(@TempDir Path directory) throws Exception {
        Path key = directory.resolve("key.pem");
        Path certificate = directory.resolve("certificate.pem");
        var request = new ProcessBuilder(
                "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=node",
                "-addext", "subjectAltName=IP:" + ClusterTest.ADDRESS,
                "-keyout", key.toString(), "-out", certificate.toString());
        assertEquals(0, request.redirectError(ProcessBuilder.Redirect.DISCARD).start().waitFor());
        var command = new ProcessBuilder(
                System.getenv().getOrDefault("QUORATE_BIN", "quorate"), "dev", "1", "--temporary", "--free-ports",
                "--set=listen_address=" + ClusterTest.ADDRESS,
                "--set=client_tls_certificate=" + certificate, "--set=client_tls_key=" + key,
                "--", "sh", "-c", "printenv QUORATE_DEV_JSON && exec cat");
        Process cluster = command.redirectError(ProcessBuilder.Redirect.INHERIT).start();
        try {
            check(new ObjectMapper().readTree(cluster.inputReader().readLine()), trusting(certificate));
        } finally {
            cluster.getOutputStream().close();
            cluster.waitFor();
        }
    }

    private static TrustManager[] trusting(Path certificate) throws Exception {
        KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        try (var input = Files.newInputStream(certificate)) {
            store.setCertificateEntry("node", CertificateFactory.getInstance("X.509").generateCertificate(input));
        }
        var factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        factory.init(store);
        return factory.getTrustManagers();
    }

    private static void check(JsonNode cluster, TrustManager[] trust) throws Exception {
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(null, trust, null);
        JsonNode node = cluster.path("nodes").path(0);
        try (CqlSession driver = CqlSession.builder()
                .addContactPoint(new InetSocketAddress(node.path("host").asText(), node.path("native_port").asInt()))
                .withLocalDatacenter(cluster.path("datacenter").asText())
                .withSslContext(context)
                .build()) {
            Quorate db = Quorate.builder(driver)
                    .grpcAddresses(List.of(node.path("grpc").asText()))
                    .grpcCredentials(TlsChannelCredentials.newBuilder().trustManager(trust).build())
                    .build();
            db.execute("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}");
            db.execute("CREATE TABLE k.t (k int PRIMARY KEY) WITH cdc = true");
            db.execute("INSERT INTO k.t (k) VALUES (1)");
            List<Event> events = new ArrayList<>();
            try (Feed feed = db.changes("k", "t").fromOldest().stopAtEnd().open()) {
                feed.forEach(page -> events.addAll(page.events()));
            }
            assertEquals(1, events.size());
            assertThrows(IllegalStateException.class, () -> Quorate.of(driver).changes("k", "t"));
        }
    }
}
