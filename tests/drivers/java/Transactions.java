// Transactions across partitions, as text and prepared.

import com.datastax.oss.driver.api.core.CqlSession;
import com.datastax.oss.driver.api.core.cql.PreparedStatement;
import com.datastax.oss.driver.api.core.cql.ResultSet;
import java.nio.charset.StandardCharsets;

final class Transactions {
    private static final String TRANSFER = "BEGIN TRANSACTION "
            + "LET payer = (SELECT balance FROM driver.accounts WHERE id = 1); "
            + "SELECT payer.balance; "
            + "IF payer.balance >= %1$s THEN "
            + "UPDATE driver.accounts SET balance -= %1$s WHERE id = 1; "
            + "UPDATE driver.accounts SET balance += %1$s WHERE id = 2; "
            + "END IF COMMIT TRANSACTION";

    private Transactions() {}

    static void run(CqlSession session) {
        session.execute("CREATE TABLE driver.accounts (id int PRIMARY KEY, balance int) "
                + "WITH transactional_mode = 'full'");
        session.execute("UPDATE driver.accounts SET balance = 100 WHERE id IN (1, 2)");
        check(session.execute(String.format(TRANSFER, 10)), 100, true);
        PreparedStatement transfer = session.prepare(String.format(TRANSFER, "?"));
        check(session.execute(transfer.bind(20, 20, 20)), 90, true);
        check(session.execute(transfer.bind(71, 71, 71)), 70, false);
        ResultSet payee = session.execute("SELECT balance FROM driver.accounts WHERE id = 2");
        Common.expect(payee.one().getInt(0), 130, "the payee's balance");
        System.out.println("transactions: as text and prepared");
    }

    private static void check(ResultSet result, int balanceBefore, boolean isApplied) {
        Common.expect(result.one().getInt(0), balanceBefore, "the payer's balance before the transfer");
        var applied = result.getExecutionInfo().getIncomingPayload().get("quorate-applied");
        String text = StandardCharsets.UTF_8.decode(applied.duplicate()).toString();
        Common.expect(text, String.valueOf(isApplied), "whether the condition held");
    }
}
