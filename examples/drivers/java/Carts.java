// Writes and reads a row of the tutorial's table. See docs/develop/drivers.md.

import com.datastax.oss.driver.api.core.CqlSession;
import com.datastax.oss.driver.api.core.config.DefaultDriverOption;
import com.datastax.oss.driver.api.core.config.DriverConfigLoader;
import com.datastax.oss.driver.api.core.cql.PreparedStatement;
import com.datastax.oss.driver.api.core.cql.Row;
import java.net.InetSocketAddress;

public class Carts {
    public static void main(String[] args) {
        DriverConfigLoader config = DriverConfigLoader.programmaticBuilder()
                .withString(DefaultDriverOption.REQUEST_CONSISTENCY, "LOCAL_QUORUM")
                .build();
        var builder = CqlSession.builder()
                .addContactPoint(new InetSocketAddress("127.0.0.1", 9042))
                .withLocalDatacenter("dc1")
                .withConfigLoader(config);
        try (CqlSession session = builder.build()) {
            PreparedStatement insert =
                    session.prepare("INSERT INTO shop.carts (user, item, quantity) VALUES (?, ?, ?)");
            PreparedStatement select =
                    session.prepare("SELECT item, quantity FROM shop.carts WHERE user = ?");

            session.execute(insert.bind("ada", "tea", 2).setIdempotent(true));
            for (Row row : session.execute(select.bind("ada").setIdempotent(true))) {
                System.out.println(row.getString("item") + " " + row.getInt("quantity"));
            }
        }
    }
}
