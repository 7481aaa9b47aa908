//! Tests of the reader of `test.jepsen`.

use flate2::Crc;

use crate::{FileFormat, Parsed, ReadError, read, read_in};

/// Builds a `test.jepsen` file in the same way as Jepsen.
#[derive(Clone)]
struct File {
    bytes: Vec<u8>,
    blocks: Vec<(u32, u64)>,
}

const FRESSIAN: u16 = 2;
const PARTIAL_MAP: u16 = 3;
const STREAM: u16 = 4;
const BIG_VECTOR: u16 = 5;

impl File {
    fn new(version: u32) -> File {
        File { bytes: [&b"JEPSEN"[..], &version.to_be_bytes(), &[0; 8]].concat(), blocks: Vec::new() }
    }

    /// Appends a block, which takes the place of an earlier one of the same number.
    fn block(&mut self, number: u32, kind: u16, data: &[u8]) {
        self.blocks.retain(|&(other, _)| other != number);
        self.blocks.push((number, self.bytes.len() as u64));
        let len = (28 + data.len() as u64).to_be_bytes();
        let kind = [&kind.to_be_bytes()[..], &[0; 14]].concat();
        let mut crc = Crc::new();
        [data, &len, &[0; 4], &kind].into_iter().for_each(|part| crc.update(part));
        self.bytes.extend([&len[..], &crc.sum().to_be_bytes(), &kind, data].concat());
    }

    /// Appends an index with this root.
    fn index(&mut self, root: u32) {
        let at = self.bytes.len() as u64;
        let entry =
            |(number, offset): &(u32, u64)| [&number.to_be_bytes()[..], &offset.to_be_bytes()].concat();
        let data = [root.to_be_bytes().to_vec(), self.blocks.iter().flat_map(entry).collect()].concat();
        self.block(u32::MAX, 1, &data);
        self.bytes[10..18].copy_from_slice(&at.to_be_bytes());
    }
}

fn text(text: &str) -> Vec<u8> {
    [&[0xE3, text.len() as u8], text.as_bytes()].concat()
}

fn keyword(name: &str) -> Vec<u8> {
    [vec![0xCA, 0xF7], text(name)].concat()
}

fn map(entries: &[(&str, Vec<u8>)]) -> Vec<u8> {
    let flat = entries.iter().flat_map(|(key, value)| [keyword(key), value.clone()].concat());
    [vec![0xC0, 0xEC, 2 * entries.len() as u8], flat.collect()].concat()
}

fn block_ref(number: u8) -> Vec<u8> {
    [vec![0xEF], text("block-ref"), vec![1, number]].concat()
}

/// A test whose history is in block 1.
fn test() -> Vec<u8> {
    map(&[("name", text("a test")), ("history", block_ref(1)), ("nodes", vec![0xE5, 0xF7])])
}

/// Encodes an operation in a Fressian stream. The first one defines the struct tag, and later ones refer to it.
fn op(first: bool, index: u8, kind: &str, value: Vec<u8>) -> Vec<u8> {
    let tag = if first { [vec![0xEF], text("jepsen.history.Op"), vec![7]].concat() } else { vec![0xA0] };
    let more = map(&[("error", keyword("timeout")), ("node", text("n1"))]);
    let more = if kind == "info" { more } else { vec![0xF7] };
    [tag, vec![index, index], keyword(kind), vec![3], keyword("cas"), value, more].concat()
}

/// Encodes `[key, [from, 63]]`, the value of a cas, as a `jepsen.independent` tuple.
fn change(first: bool, from: u8) -> Vec<u8> {
    let tag = if first { [vec![0xEF], text("map-entry"), vec![2]].concat() } else { vec![0xA1] };
    [tag, vec![7, 0xE6, from, 0x3F]].concat()
}

fn chunks() -> [Vec<u8>; 2] {
    let first = [op(true, 0, "invoke", change(true, 1)), op(false, 1, "fail", change(false, 1))];
    let second = [op(true, 2, "invoke", change(true, 2)), op(false, 3, "info", change(false, 2))];
    [first.concat(), second.concat()]
}

fn vector(count: u64, chunks: &[(u64, u32)]) -> Vec<u8> {
    let chunk = |(first, number): &(u64, u32)| [&first.to_be_bytes()[..], &number.to_be_bytes()].concat();
    [count.to_be_bytes().to_vec(), chunks.iter().flat_map(chunk).collect()].concat()
}

/// The file of a completed test whose history is stored in two chunks.
fn whole() -> File {
    let mut file = File::new(1);
    file.block(1, FRESSIAN, &[0xF7]);
    file.block(2, FRESSIAN, &test());
    file.index(2);
    let [first, second] = chunks();
    file.block(4, STREAM, &first);
    file.block(1, BIG_VECTOR, &vector(2, &[(0, 4)]));
    file.index(2);
    file.block(5, STREAM, &second);
    file.block(1, BIG_VECTOR, &vector(4, &[(0, 4), (2, 5)]));
    file.index(2);
    file
}

/// The history of `whole`, in EDN.
const EDN: &str = "{:index 0, :time 0, :type :invoke, :process 3, :f :cas, :value [7 [1 63]]}
{:index 1, :time 1, :type :fail, :process 3, :f :cas, :value [7 [1 63]]}
{:index 2, :time 2, :type :invoke, :process 3, :f :cas, :value [7 [2 63]]}
{:index 3, :time 3, :type :info, :process 3, :f :cas, :value [7 [2 63]], :error :timeout, :node \"n1\"}";

fn ops(parsed: &Parsed) -> Vec<crate::Op> {
    parsed.history.iter().map(|op| op.to_op()).collect()
}

fn edn() -> Vec<crate::Op> {
    ops(&read(EDN.as_bytes(), "history.edn").unwrap())
}

fn error(file: &File) -> ReadError {
    read(&file.bytes, "test.jepsen").unwrap_err()
}

#[test]
fn the_history_is_that_of_history_edn() {
    let parsed = read(&whole().bytes, "test.jepsen").unwrap();
    assert_eq!(
        (parsed.file_format(), parsed.torn, parsed.warnings.len()),
        (FileFormat::JepsenTest, false, 0)
    );
    assert_eq!(ops(&parsed), edn());
}

#[test]
fn version_0_has_a_list_of_maps_and_tests_may_come_in_parts() {
    let event = |kind: &str, more: &[(&str, Vec<u8>)]| {
        let fields = [("type", keyword(kind)), ("f", keyword("read")), ("process", keyword("nemesis"))];
        map(&[&fields[..], more].concat())
    };
    let events = [event("info", &[("value", vec![5])]), event("info", &[("time", vec![9])])];
    let mut file = File::new(0);
    file.block(1, FRESSIAN, &[&[0xE6][..], &events.concat()].concat());
    file.block(2, PARTIAL_MAP, &[&[0; 4][..], &test()].concat());
    file.block(3, PARTIAL_MAP, &[&[0, 0, 0, 2][..], &map(&[("name", text("x"))])].concat());
    file.index(3);
    let seen: Vec<String> =
        ops(&read(&file.bytes, "test.jepsen").unwrap()).iter().map(ToString::to_string).collect();
    assert_eq!(seen, ["nemesis\tinfo\tread\t5", "nemesis\tinfo\tread\tnull"]);
}

#[test]
fn a_file_that_breaks_off_anywhere_gives_the_operations_that_are_whole() {
    let (file, edn) = (whole(), edn());
    let first = file.blocks.iter().find(|(number, _)| *number == 4).unwrap().1 as usize;
    let first_ends = first + 28 + chunks()[0].len();
    let mut most = 0;
    for cut in 6..file.bytes.len() {
        let Ok(parsed) = read(&file.bytes[..cut], "test.jepsen") else {
            assert_eq!(most, 0, "{cut}");
            continue;
        };
        let ops = ops(&parsed);
        assert_eq!(ops, edn[..ops.len()], "{cut}");
        assert!(ops.len() >= most && !parsed.warnings.is_empty(), "{cut}: {:?}", parsed.warnings);
        most = ops.len();
        assert!(cut < first_ends || most >= 2, "{cut}");
    }
    assert_eq!(most, 4);
}

#[test]
fn operations_behind_the_index_are_those_of_a_test_that_crashed() {
    let mut file = File::new(1);
    file.block(1, FRESSIAN, &[0xF7]);
    file.block(2, FRESSIAN, &test());
    file.index(2);
    let nothing = read(&file.bytes, "test.jepsen").unwrap();
    assert!(nothing.history.is_empty() && nothing.warnings.is_empty());
    // Jepsen writes a block's header only once the block is complete, so an unfinished block begins with zeros.
    file.bytes.extend([0; 28]);
    let before = file.bytes.len();
    file.bytes.extend(chunks().concat());
    let len = before + chunks()[0].len();
    let parsed = read(&file.bytes[..len], "test.jepsen").unwrap();
    assert_eq!(ops(&parsed), edn()[..2]);
    assert_eq!(
        parsed.warnings,
        ["the file ends early, as after a crash: the 2 events in it were read, later ones may be missing"]
    );
    // Truncate the file in the middle of an operation, with and without zeros in place of the missing data.
    for bytes in [file.bytes[..len - 1].to_vec(), [&file.bytes[..len - 1], &[0; 99]].concat()] {
        let parsed = read(&bytes, "test.jepsen").unwrap();
        assert!(parsed.torn && parsed.warnings.len() == 1, "{:?}", parsed.warnings);
        assert_eq!(ops(&parsed), edn()[..1]);
    }
    // An unfinished block of test results must not be read as a history.
    for results in [&[0, 0, 0, 0, 0xC0][..], &map(&[("valid?", vec![0xF5])])] {
        let bytes = [&file.bytes[..before], results].concat();
        assert!(read(&bytes, "test.jepsen").unwrap().history.is_empty());
    }
}

#[test]
fn errors_name_the_cause() {
    let mut file = whole();
    file.bytes[9] = 7;
    assert_eq!(
        error(&file).to_string(),
        "test.jepsen:1:7: expected version 0 or 1 of test.jepsen (try history.edn of the same test), got version 7"
    );
    let mut file = whole();
    let at = file.blocks.iter().find(|(number, _)| *number == 5).unwrap().1 as usize;
    file.bytes[at + 40] ^= 1;
    let said = error(&file);
    assert_eq!((said.line, said.column), (3, at + 1));
    assert!(said.expected.contains("checksum") && said.got.ends_with("the file is damaged"), "{said}");

    let with = |kind, history: &[u8]| {
        let mut file = File::new(1);
        file.block(1, kind, history);
        file.block(2, FRESSIAN, &test());
        file.index(2);
        error(&file)
    };
    let strange = [vec![0xEF], text("new.Thing"), vec![2, 1, 1]].concat();
    let said = with(STREAM, &op(true, 0, "invoke", strange));
    assert_eq!(said.got, "tag \"new.Thing\" with 2 components");
    let said = with(BIG_VECTOR, &vector(1, &[(0, 1)]));
    assert!(said.expected.starts_with("block 1"), "{said}");
    let said = with(BIG_VECTOR, &vector(1, &[]));
    assert_eq!((&*said.expected, &*said.got), ("a history of 1 events", "0"));
    let said = with(STREAM, &op(true, 0, "okay", vec![1]));
    assert_eq!((&*said.expected, &*said.got), (":type to be invoke, ok, fail or info", "\"okay\""));

    let mut file = File::new(0);
    file.block(1, FRESSIAN, &map(&[("name", text("x"))]));
    file.index(1);
    assert!(error(&file).got.contains("ended before it stored any"), "{}", error(&file));
}

#[test]
fn no_change_of_a_byte_makes_the_reader_panic() {
    let file = whole();
    let mut errors = 0;
    for at in 0..file.bytes.len() {
        for flip in [0x01, 0x10, 0x80, 0xFF] {
            let mut bytes = file.bytes.clone();
            bytes[at] ^= flip;
            errors += usize::from(read_in(&bytes[..], "h", Some(FileFormat::JepsenTest)).is_err());
        }
    }
    assert!(errors > file.bytes.len(), "{errors}");
    // An unfinished block has no checksum, so corrupt bytes in it reach the value parser.
    let mut open = File::new(1);
    open.block(1, FRESSIAN, &[0xF7]);
    open.block(2, FRESSIAN, &test());
    open.index(2);
    open.bytes.extend([0; 28]);
    let start = open.bytes.len();
    open.bytes.extend(&chunks()[0]);
    for at in start..open.bytes.len() {
        for byte in 0..=255 {
            let mut bytes = open.bytes.clone();
            bytes[at] = byte;
            if let Ok(parsed) = read(&bytes, "h") {
                assert!(parsed.history.len() <= 4);
            }
        }
    }
}
