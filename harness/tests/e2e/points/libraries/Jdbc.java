import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Scanner;

/** Commits one row for each line of input, and prints the error. It keeps a connection for as long as that works. */
class Jdbc {
  public static void main(String[] arguments) throws SQLException {
    Connection connection = null;
    for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); ) {
      String[] row = lines.nextLine().split("/");
      if (connection == null) {
        connection = DriverManager.getConnection(arguments[0], "app", "secret");
        connection.setTransactionIsolation(Connection.TRANSACTION_SERIALIZABLE);
        connection.setAutoCommit(false);
      }
      try (Statement delete = connection.createStatement();
          PreparedStatement insert = connection.prepareStatement("INSERT INTO " + row[0] + " VALUES (?)")) {
        // An INSERT can deadlock only in a transaction that holds locks.
        delete.execute("DELETE FROM " + row[0] + " WHERE n < 0");
        insert.setInt(1, Integer.parseInt(row[1]));
        insert.execute();
        connection.commit();
        System.out.println();
      } catch (SQLException error) {
        if (error.getSQLState().startsWith("40")) {
          connection.rollback();
        } else {
          connection = null;
        }
        System.out.println(error.getSQLState() + " " + error.getMessage().replace('\n', ' '));
      }
    }
  }
}
